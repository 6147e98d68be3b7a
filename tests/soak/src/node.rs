//! The workload of a node, a guest or a worker: it runs writers and carries out [`Order`]s. It
//! judges nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use quorate::{Database, Dictionary, Freshness};
use quorate_harness::Workload;
use quorate_harness::node::fail;
use quorate_harness::protocol::Setup;
use quorate_kills::node::{Acknowledged, Writers};
use quorate_kit::{Result, Trouble};
use quorate_sql::{Session, SqlValue};
use serde_json::{Value, json};

use crate::items::{self, Gauges};
use crate::protocol::{Order, Schema};
#[cfg(feature = "since-7988771f")]
use crate::recent;

pub(crate) struct Soak {
    number: usize,
    database: Database,
    checked: Writers,
    gauges: Arc<Gauges>,
    /// The timed writer, and the flag that stops it.
    timed: Option<(JoinHandle<()>, Arc<AtomicBool>)>,
}

impl Workload for Soak {
    type Setup = Schema;
    type Command = Order;
    type Event = Acknowledged;

    const NAME: &'static str = Writers::NAME;

    fn dictionary(setup: &Setup<Schema>) -> Result<Dictionary> {
        let dictionary = items::dictionary(setup.workload.renames)?;
        if setup.share_folder.is_none() {
            return Ok(dictionary);
        }
        let brief = "class Brief { unsigned<8> number; TTL_clock_time 1 sec; };";
        dictionary.including(brief).map_err(Trouble::doing("the classes"))
    }

    fn start(setup: Setup<Schema>, database: &Database) -> Result<Soak> {
        let number = setup.number;
        let checked = Writers::new(database, number as u32..number as u32 + 1);
        let gauges = Arc::<Gauges>::default();
        let watched = Arc::clone(&gauges);
        thread::spawn(move || watched.watch_machine());
        Ok(Soak { number, database: database.clone(), checked, gauges, timed: None })
    }

    fn obey(&mut self, order: Order) -> Result<Value> {
        match order {
            Order::Insert { keys, each } => {
                return Ok(json!(items::insert(&self.database, keys, each)?));
            }
            Order::Filling(mib) => {
                return Ok(json!(items::filling(&self.database, mib).map_err(Trouble::new)?));
            }
            Order::Count => return Ok(json!(items::count(&self.database)?)),
            Order::Meter => return Ok(json!(self.gauges.read())),
            Order::Sql(statement) => {
                return Ok(json!(self.sql(&statement, Freshness::Linearizable)?));
            }
            #[cfg(feature = "since-05df981c")]
            Order::CurrentSql(query) => {
                let has_lease = self.database.connect().map_err(Trouble::new)?.has_lease();
                return Ok(json!((self.sql(&query, Freshness::Current)?, has_lease)));
            }
            #[cfg(not(feature = "since-05df981c"))]
            Order::CurrentSql(_) => return Err(Trouble::new("this release has no current reads")),
            Order::Update(items) => self.update(items)?,
            Order::ResetMeter => self.gauges.reset(),
            Order::Checked(order) => return self.checked.obey(order),
            #[cfg(feature = "since-7988771f")]
            Order::Recent(order) => return recent::obey(&self.database, order),
            #[cfg(not(feature = "since-7988771f"))]
            Order::Recent(_) => return Err(Trouble::new("this release is too old for that")),
        }
        Ok(Value::Null)
    }

    fn survey(&self) -> Result<Value> {
        self.checked.survey()
    }
}

impl Soak {
    fn update(&mut self, items: Option<u64>) -> Result<()> {
        if let Some((thread, rests)) = self.timed.take() {
            rests.store(true, Ordering::Relaxed);
            thread.join().map_err(|_| Trouble::new("the timed writer panicked"))?;
        }
        let Some(items) = items else { return Ok(()) };
        let database = self.database.clone();
        let gauges = Arc::clone(&self.gauges);
        let number = self.number;
        let rests = Arc::<AtomicBool>::default();
        let flag = Arc::clone(&rests);
        let thread = thread::spawn(move || {
            if let Err(trouble) = items::update(&database, (number, items), &gauges, &rests) {
                fail(format!("the timed writer of process {number}: {trouble}"));
            }
        });
        self.timed = Some((thread, flag));
        Ok(())
    }

    fn sql(&self, statement: &str, freshness: Freshness) -> Result<Option<i64>> {
        let connection = self.database.connect().map_err(Trouble::new)?;
        connection.fresh(freshness, None).map_err(Trouble::new)?;
        let mut session = Session::new(&self.database).map_err(Trouble::new)?;
        let rows = session.query(statement, ()).and_then(|rows| rows.into_vec());
        Ok(match rows.map_err(Trouble::doing(statement))?.concat().first() {
            Some(SqlValue::Integer(number)) => Some(*number),
            _ => None,
        })
    }
}
