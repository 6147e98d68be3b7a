//! A rolling upgrade: the nodes of a released version are replaced one by one, under writes.
//!
//! Each of the two mixed clusters gets a leader of each version. Under each leader, nodes of both
//! versions change the schema and commit a large transaction, a node of the other version gets the
//! whole state, and so does a guest of each version from a node of the other. Elections are not
//! judged, because the released nodes cause them.

use std::fs;
use std::path::PathBuf;

use quorate_faults::{Result, Trouble};

use crate::cluster::{ALL, Cluster, Place, this_program};
use crate::items;
use crate::protocol::NODES;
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
}

/// The guest of the released version, and the guest of this one.
const GUESTS: [usize; 2] = [NODES, NODES + 1];

impl Plan {
    pub(crate) fn run(&self) -> Result<()> {
        let room = self.records + 10 * items::most_in(self.large_mib);
        self.place.with_cluster(Some(&self.released), room, |cluster| {
            cluster.start()?;
            cluster.load(self.records)?;
            cluster
                .sql(0, "CREATE TABLE sale (id INTEGER PRIMARY KEY, what TEXT UNIQUE)".into())?;
            cluster.add_guest(&self.released);
            cluster.add_guest(&this_program()?);
            cluster.work()?;
            Upgrade { cluster, upgraded: 0, large_mib: self.large_mib, rows: 0 }.run()
        })
    }
}

impl Upgrade<'_> {
    fn run(&mut self) -> Result<()> {
        self.change(0)?;
        self.judge("released nodes")?;
        for node in ALL {
            self.cluster.kill(&[node])?;
            self.cluster.seats[node].program = this_program()?;
            self.cluster.work()?;
            self.upgraded += 1;
            if self.upgraded < NODES {
                self.mixed(0, NODES - 1)?;
                self.judge(&format!("{} upgraded, and an upgraded leader", self.upgraded))?;
                self.mixed(NODES - 1, 0)?;
                self.judge(&format!("{} upgraded, and a released leader", self.upgraded))?;
            }
        }
        self.change(0)?;
        self.judge("all upgraded")?;
        self.cluster.kill(&self.cluster.everyone())?;
        let guests = self.cluster.seats.split_off(NODES);
        self.cluster.start()?;
        self.cluster.seats.extend(guests);
        self.cluster.work()?;
        self.judge("all restarted")
    }

    /// `leader` and `other` run different versions.
    fn mixed(&mut self, leader: usize, other: usize) -> Result<()> {
        self.cluster.kill(&GUESTS)?;
        self.cluster.seats[GUESTS[0]].setup.host = 0;
        self.cluster.seats[GUESTS[1]].setup.host = NODES - 1;
        self.cluster.work()?;
        for origin in [leader, other] {
            self.cluster.lead(leader)?;
            self.change(origin)?;
        }
        // With one more change, the next leader adds what this one dropped, and the reverse.
        self.cluster.toggle(leader, Part::Field)?;
        self.transfer(leader, other)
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
            cluster.kill(&[receiver])?;
            let folder = &cluster.seats[receiver].setup.folder;
            fs::remove_dir_all(folder).map_err(Trouble::doing("removing a node's folder"))?;
            cluster.work()?;
            let is_sent = cluster.status(sender)?.images_sent > sent;
            Ok((is_sent && cluster.status(receiver)?.images_installed > 0).then_some(()))
        })
    }

    /// Every process writes to the SQL table, and must then show all rows and the same state.
    fn judge(&mut self, stage: &str) -> Result<()> {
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
        self.cluster.check_schema()?;
        let commits = self.cluster.judge()?;
        println!("{stage}: equal states, with all {commits} checked commits");
        self.cluster.work()
    }
}
