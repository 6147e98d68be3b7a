//! The benchmark: the cost of each event to a cluster's commits. It prints figures and judges none.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use quorate_kit::Result;

use crate::cluster::{ALL, Cluster, Place};
use crate::event::{Event, Sizes};
use crate::items::{self, ITEM_BYTES};
use crate::watch::{HEAD, written_bytes};

/// The rows that are measured unless others are named.
const ROWS: &str = "steady,new-class,new-field,new-index,rename,drop-index,drop-field,drop-class,\
    large-at-leader,large-at-follower,slow-election,hung-follower-disk,hung-leader-disk";

/// Schema changes are measured with this many records too.
const FEW_RECORDS: u64 = 1_000;

/// A checkpoint pauses between its writes, but not for this long.
const QUIET: Duration = Duration::from_secs(2);

/// The parameters of the benchmark.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Plan {
    /// Records of 200 bytes.
    #[arg(long, default_value_t = 5_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(100..=40_000_000))]
    records: u64,
    /// The events to measure, after the loading and a restart. Without a value: none.
    #[arg(long, value_delimiter = ',', num_args = 0.., default_value = ROWS)]
    only: Vec<Event>,
    /// The size of the large transaction.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(1..=64))]
    large_mib: u64,
    /// Another build of this program, which the nodes run.
    #[arg(long)]
    program: Option<PathBuf>,
    #[command(flatten)]
    place: Place,
}

impl Plan {
    pub(crate) fn run(&self) -> Result<()> {
        let mut changes = self.only.clone();
        changes.retain(|event| event.change().is_some() || *event == Event::Rename);
        if !changes.is_empty() {
            self.measure(FEW_RECORDS, &changes)?;
        }
        self.measure(self.records, &self.only)
    }

    fn measure(&self, records: u64, events: &[Event]) -> Result<()> {
        let (hold, before) = (Duration::from_secs(3), Duration::from_secs(2));
        let sizes = Sizes { hold, before, large_mib: self.large_mib };
        let room = records + 2 * items::most_in(self.large_mib);
        self.place.with_cluster(self.program.as_deref(), room, |cluster| {
            cluster.is_checked = false;
            if events.contains(&Event::BrokenLink) {
                cluster.relay_link();
            }
            cluster.members.start()?;
            println!("\n{records} records of {ITEM_BYTES} bytes");
            if records == self.records {
                load_and_restart(cluster, records)?;
            } else {
                cluster.load(records)?;
            }
            cluster.work()?;
            println!("{:<18} {HEAD}", "event");
            for event in events {
                let line = match event.run(cluster, sizes) {
                    Ok(outcome) => format!("{}  {}", outcome.figures, outcome.remark),
                    Err(trouble) => format!("not measured: {trouble}"),
                };
                println!("{event:<18} {}", line.trim_end());
                cluster.heal()?;
            }
            Ok(())
        })
    }
}

fn load_and_restart(cluster: &mut Cluster, records: u64) -> Result<()> {
    let (empty, term, start) = (written_bytes(cluster)?, cluster.status(0)?.term, Instant::now());
    cluster.load(records)?;
    let (seconds, terms) = (start.elapsed().as_secs_f64(), cluster.status(0)?.term - term);
    // A checkpoint that the loading began belongs to it.
    let each = (written_at_rest(cluster)? - empty) as f64 / (records * ITEM_BYTES) as f64;
    println!("loading: {seconds:.2} s, {terms} terms, {each:.2} bytes written for each byte");
    let follower = [(cluster.leader()? + 1) % ALL.len()];
    for (which, nodes) in [("a follower", &follower[..]), ("all three nodes", &ALL)] {
        written_at_rest(cluster)?;
        cluster.members.kill(nodes)?;
        let start = Instant::now();
        cluster.members.start()?;
        println!("restart of {which}: {:.2} s", start.elapsed().as_secs_f64());
    }
    written_at_rest(cluster).map(drop) // the start has made a checkpoint due
}

/// Waits until no checkpoint is written, and returns [`written_bytes`].
fn written_at_rest(cluster: &mut Cluster) -> Result<u64> {
    cluster.until("idle nodes go on writing", |cluster| {
        let before = written_bytes(cluster)?;
        sleep(QUIET);
        let after = written_bytes(cluster)?;
        Ok((after - before < 1 << 20).then_some(after))
    })
}
