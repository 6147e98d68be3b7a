//! A rolling upgrade: the nodes of a released version are replaced one by one, under writes.
//!
//! Each of the two mixed clusters gets a leader of each version. Under each leader, nodes of both
//! versions change the schema and commit a large transaction, a node of the other version gets the
//! whole state, and so does a guest of each version from a node of the other. Elections are not
//! judged, because the released nodes cause them.
//!
//! Each stage checks [`current`] reads. From 7988771f on, it also checks [`workers`], a SQLite
//! [`file`](mod@file), [`expiry`] and [`keys`].

mod current;
mod expiry;
mod file;
mod keys;
mod workers;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;

use quorate_harness::protocol::Role;
use quorate_harness::this_program;
use quorate_kit::{Result, Trouble};

use crate::cluster::{ALL, Cluster, Place};
use crate::items;
use crate::protocol::{GUESTS, NODES};
use crate::schema::Part;

/// The parameters of an upgrade.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Plan {
    /// This program, built with the released library.
    #[arg(long)]
    released: PathBuf,
    /// Records of 200 bytes. The released nodes must be able to change their schema.
    #[arg(long, default_value_t = 20_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(100..=40_000_000))]
    records: u64,
    /// The size of a large transaction.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u64).range(1..=64))]
    large_mib: u64,
    #[command(flatten)]
    place: Place,
}

/// An upgrade under way.
struct Upgrade<'c> {
    cluster: &'c mut Cluster,
    /// The nodes below this one run this version.
    upgraded: usize,
    large_mib: u64,
    /// The rows of the SQL table whose insertion was acknowledged.
    rows: i64,
    /// Whether the release has workers, SQLite files, expiry and encryption.
    is_recent: bool,
    /// Whether the release has current reads and their leases.
    has_leases: bool,
    /// The stages that have been judged.
    stages: u64,
}

impl Plan {
    pub(crate) fn run(&self) -> Result<()> {
        let room = self.records + 10 * items::most_in(self.large_mib);
        let (is_recent, has_leases) = (self.ask("is-recent")?, self.ask("has-leases")?);
        // Not in the nodes' folder, whose path may be too long for a socket.
        let shares = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let shares = shares.map_err(Trouble::doing("making a folder"))?;
        self.place.with_cluster(Some(&self.released), room, |cluster| {
            if is_recent {
                for (node, key) in cluster.members.iter_mut().zip(keys::RELEASED) {
                    node.setup.share_folder = Some(shares.path().into());
                    node.setup.key = key;
                }
            } else {
                println!("this release has no workers, SQLite files, expiry or encryption");
            }
            cluster.members.start()?;
            cluster.load(self.records)?;
            cluster
                .sql(0, "CREATE TABLE sale (id INTEGER PRIMARY KEY, what TEXT UNIQUE)".into())?;
            cluster.add(Role::Guest, &self.released);
            cluster.add(Role::Guest, &this_program()?);
            if is_recent {
                expiry::prepare(cluster)?;
                workers::add(cluster);
            }
            cluster.work()?;
            let large_mib = self.large_mib;
            Upgrade { cluster, upgraded: 0, large_mib, rows: 0, is_recent, has_leases, stages: 0 }
                .run()
        })
    }

    /// Asks the released program what its library has.
    fn ask(&self, question: &str) -> Result<bool> {
        let ran = Command::new(&self.released).arg(question).output();
        let answer = ran.map_err(Trouble::doing("starting the released program"))?.stdout;
        serde_json::from_slice(&answer).map_err(Trouble::doing("the released program's answer"))
    }
}

impl Upgrade<'_> {
    fn run(&mut self) -> Result<()> {
        self.change(0)?;
        self.judge(0, "released nodes")?;
        for node in ALL {
            self.replace(node)?;
            if self.upgraded < NODES {
                self.mixed(0, NODES - 1)?;
                self.judge(0, &format!("{} upgraded, and an upgraded leader", self.upgraded))?;
                self.mixed(NODES - 1, 0)?;
                let stage = format!("{} upgraded, and a released leader", self.upgraded);
                self.judge(NODES - 1, &stage)?;
            }
        }
        self.change(0)?;
        self.judge(0, "all upgraded")?;
        self.cluster.members.kill(&self.cluster.everyone())?;
        let others = self.cluster.members.split_off(NODES);
        self.cluster.members.start()?;
        self.cluster.members.extend(others);
        self.cluster.work()?;
        self.judge(0, "all restarted")
    }

    /// Restarts a node with this version.
    fn replace(&mut self, node: usize) -> Result<()> {
        self.cluster.members.kill(&[node])?;
        self.cluster.members[node].program = this_program()?;
        self.upgraded += 1;
        if self.is_recent {
            keys::change(self.cluster, node)?;
            workers::follow_nodes(self.cluster)?;
        }
        self.cluster.work()
    }

    /// `leader` and `other` run different versions.
    fn mixed(&mut self, leader: usize, other: usize) -> Result<()> {
        self.cluster.members.kill(&GUESTS)?;
        self.cluster.members[GUESTS[0]].setup.host = 0;
        self.cluster.members[GUESTS[1]].setup.host = NODES - 1;
        self.cluster.work()?;
        for origin in [leader, other] {
            self.cluster.lead(leader)?;
            self.change(origin)?;
        }
        // With one more change, the next leader adds what this one dropped, and the reverse.
        self.cluster.toggle(leader, Part::Field)?;
        self.transfer(leader, other)?;
        // Once in each mixed cluster, for both of its stages.
        if self.is_recent && leader == 0 { workers::swap(self.cluster) } else { Ok(()) }
    }

    /// Adds or drops each part of the schema, and commits a large transaction.
    fn change(&mut self, origin: usize) -> Result<()> {
        for part in [Part::Class, Part::Field, Part::Index] {
            self.cluster.toggle(origin, part)?;
            self.cluster.work()?;
            self.cluster.check_schema()?;
        }
        self.cluster.commit_large(origin, self.large_mib)?;
        self.cluster.work()
    }

    /// Takes a node's folder away, until it has got its state from `sender`.
    fn transfer(&mut self, sender: usize, receiver: usize) -> Result<()> {
        self.cluster.until("the state comes from another node or from none", |cluster| {
            cluster.lead(sender)?;
            let sent = cluster.status(sender)?.images_sent;
            cluster.members.kill(&[receiver])?;
            let folder = cluster.folder(receiver);
            fs::remove_dir_all(folder).map_err(Trouble::doing("removing a node's folder"))?;
            cluster.work()?;
            let is_sent = cluster.status(sender)?.images_sent > sent;
            Ok((is_sent && cluster.status(receiver)?.images_installed > 0).then_some(()))
        })
    }

    /// Every process writes to the SQL table, and must then show all rows and the same state.
    fn judge(&mut self, leader: usize, stage: &str) -> Result<()> {
        for number in self.cluster.everyone() {
            let insert = format!("INSERT INTO sale (what) VALUES ('sale {}')", self.rows);
            self.cluster.sql(number, insert)?;
            self.rows += 1;
        }
        for number in self.cluster.everyone() {
            let found = self.cluster.sql(number, "SELECT count(DISTINCT what) FROM sale".into())?;
            if found != Some(self.rows) {
                let rows = self.rows;
                return Err(Trouble::new(format!("process {number} has {found:?} of {rows} rows")));
            }
        }
        current::check(self.cluster, &mut self.rows, self.has_leases, self.upgraded == NODES)?;
        self.cluster.check_schema()?;
        if self.is_recent {
            file::check(self.cluster, self.stages)?;
            expiry::check(self.cluster, self.stages, leader)?;
            keys::check(self.cluster, &format!("sale {}", self.rows - 1))?;
        }
        self.stages += 1;
        let commits = self.cluster.judge()?;
        println!("{stage}: equal states, with all {commits} checked commits");
        self.cluster.work()
    }
}
