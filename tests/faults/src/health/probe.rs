//! A node's probe: a writer, a guest, and an observer that records what both achieve.
//!
//! The writer stores the time at which its commit began. The observer reads that record, so a
//! commit counts even if a short time limit left it in doubt.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate::{
    Access, CommitError, Connection, Database, Error, GuestOptions, Isolation, Transaction, Value,
};

use super::{EXTENSION, Sample};
use crate::client::{Control, is_refusal, unsigned};
use crate::history::now_ns;
use crate::protocol::{Flaw, Life, Setup};
use crate::{Result, Trouble};

/// The pause between two commits, and between two samples.
const PAUSE: Duration = Duration::from_millis(50);

/// The probes' marks lie beyond those of the clients.
const FIRST_KEY: u64 = 1 << 32;

struct Probe {
    database: Database,
    setup: Setup,
    control: Arc<Control>,
    guest: OnceLock<Database>,
}

/// Starts the probe. Its threads end when the clients rest.
pub(crate) fn start(
    database: &Database,
    setup: &Setup,
    control: &Arc<Control>,
) -> Vec<JoinHandle<Result<()>>> {
    let probe = Arc::new(Probe {
        database: database.clone(),
        setup: setup.clone(),
        control: Arc::clone(control),
        guest: OnceLock::new(),
    });
    let jobs: [fn(&Probe) -> Result<()>; 3] = [Probe::write, Probe::visit, Probe::observe];
    let start = |job: fn(&Probe) -> Result<()>| {
        let probe = Arc::clone(&probe);
        crate::node::spawn_client(move || job(&probe))
    };
    jobs.map(start).into()
}

impl Probe {
    fn is_resting(&self) -> bool {
        self.control.rest.load(Ordering::Relaxed)
    }

    /// The conductor's clock.
    fn now_ns(&self) -> u64 {
        now_ns().wrapping_add_signed(-self.setup.workload.clock_ahead_ns)
    }

    fn key(&self) -> Value {
        Value::Unsigned(FIRST_KEY | (self.setup.workload.life << 8 | self.setup.number) as u64)
    }

    fn write(&self) -> Result<()> {
        let mut connection = self.database.connect().map_err(Trouble::doing("connecting"))?;
        while !self.is_resting() {
            let begun = connection.begin(Access::ReadWrite, Isolation::Snapshot);
            match begun.map_err(Error::from).and_then(|it| self.commit_time(it)) {
                Ok(()) | Err(Error::Commit(CommitError::InDoubt(_))) => {}
                Err(error) if is_refusal(&error) => {}
                Err(error) => return Err(Trouble::new(format!("a probe ended with: {error}"))),
            }
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn commit_time(&self, transaction: Transaction<'_>) -> std::result::Result<(), Error> {
        let time = ("count", Value::Unsigned(self.now_ns()));
        match transaction.find_record("Mark", "by_key", &[self.key()])? {
            Some((handle, _)) => transaction.update_fields(handle, &[time])?,
            None => drop(transaction.insert_values("Mark", &[("key", self.key()), time])?),
        }
        transaction.commit()?;
        Ok(())
    }

    /// A fault may keep the guest out for a while.
    fn visit(&self) -> Result<()> {
        while self.guest.get().is_none() && !self.is_resting() {
            let address = &self.setup.addresses[self.setup.number];
            match Database::visit(address, GuestOptions::default()) {
                Ok(guest) => drop(self.guest.set(guest)),
                Err(_) => thread::sleep(PAUSE),
            }
        }
        Ok(())
    }

    fn observe(&self) -> Result<()> {
        let node = self.setup.number;
        let Life { life, ref directory, .. } = self.setup.workload;
        let path = directory.join(format!("{node}-{life}.{EXTENSION}"));
        let file = OpenOptions::new().create(true).append(true).open(path);
        let mut file = file.map_err(Trouble::doing("recording health"))?;
        let mut connection = self.database.connect().map_err(Trouble::doing("connecting"))?;
        while !self.is_resting() {
            let sample = self.sample(&mut connection).map_err(Trouble::doing("probing"))?;
            let committed_ns =
                sample.committed_ns.wrapping_add_signed(self.setup.workload.clock_ahead_ns);
            self.control.probed_ns.fetch_max(committed_ns, Ordering::Relaxed);
            let line = serde_json::to_string(&sample).expect("a sample is plain data") + "\n";
            file.write_all(line.as_bytes()).map_err(Trouble::doing("recording health"))?;
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    fn sample(&self, connection: &mut Connection) -> std::result::Result<Sample, Error> {
        let from_ns = self.now_ns();
        let is_ready = self.database.cluster_status().is_some_and(|status| status.ready);
        let guest = self.guest.get().and_then(Database::guest_status);
        let guest = guest.and_then(|it| Some((it.index.0, it.age?.as_nanos() as u64)));
        let read = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
        let committed_ns = match read.find_record("Mark", "by_key", &[self.key()])? {
            Some((_, record)) => unsigned(&record.value("count")?)?,
            None => 0,
        };
        let flaw = self.setup.workload.flaw;
        Ok(Sample {
            node: self.setup.number,
            life: self.setup.workload.life,
            from_ns,
            to_ns: self.now_ns(),
            is_ready: is_ready || flaw == Some(Flaw::AlwaysReady),
            committed_ns,
            index: read.snapshot().0,
            guest,
        })
    }
}
