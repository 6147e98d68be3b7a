//! The command's side of an import or export that holds no copy of its table.
//!
//! The work goes in parts that can begin again: a batch of an import, or an export as a whole. If
//! the nodes cannot do a part, the command fetches a copy after all, and goes on with that.

use std::cell::{OnceCell, RefCell};
use std::time::{Duration, Instant};

use quorate::schema::ClassDef;
use quorate::schema::bytes::Reader;
use quorate::{CommitError, Database, Dictionary, Outcome, TransactionId};
use quorate_sql::Carried;
use serde::de::DeserializeOwned;

use crate::failure::Failure;
use crate::source;
use crate::statements::records::{Batch, Inserted, RecordStep, Table};
use crate::statements::{self, Cause, End, Link, Loss, Order, Step};
use crate::{interrupt, output};

/// The pause before a part begins again.
const PAUSE: Duration = Duration::from_millis(100);

/// An export that the node has ended so often would hardly succeed the next time.
const SCANS_MAX: usize = 3;

pub(super) struct AtNode<'d> {
    /// A guest that holds only the schema.
    database: &'d Database,
    node: &'d source::Node,
    is_read_only: bool,
    link: RefCell<Link<'d>>,
    copy: OnceCell<Database>,
}

/// Why a part is not done.
pub(super) enum Trouble {
    /// Nothing was written, and it may succeed if it begins again.
    Passing(String),
    /// Nothing was written, and it may succeed on a copy.
    NeedsCopy(String),
    Failed(Failure),
}

impl<'d> AtNode<'d> {
    /// None if the node is embedded in an application, or of an older release.
    pub(super) fn of(
        database: &'d Database,
        node: &'d source::Node,
        is_read_only: bool,
    ) -> Option<AtNode<'d>> {
        let link = RefCell::new(Link::new(database, node.timeout()));
        let at_node = AtNode { database, node, is_read_only, link, copy: OnceCell::new() };
        at_node.ask(RecordStep::Probe, &[]).is_ok().then_some(at_node)
    }

    /// Runs a part until it is done or has failed. `Ok(Err(copy))` if it must be done on that copy.
    pub(super) fn persist<R>(
        &self,
        table: &str,
        mut part: impl FnMut() -> Result<R, Trouble>,
    ) -> Result<Result<R, &Database>, Failure> {
        let mut first_trouble = None;
        let why = loop {
            if let Some(copy) = self.copy.get() {
                return Ok(Err(copy));
            }
            match part() {
                Ok(result) => return Ok(Ok(result)),
                Err(Trouble::Failed(failure)) => return Err(failure),
                Err(Trouble::NeedsCopy(why)) => break why,
                Err(Trouble::Passing(why)) => {
                    let since = first_trouble.get_or_insert_with(Instant::now);
                    if since.elapsed() >= self.node.timeout() {
                        break why;
                    }
                }
            }
            std::thread::sleep(PAUSE);
        };
        output::note(&format!("note: copying the table into this process: {why}"));
        let options = self.node.guest_options()?.with_read_only(self.is_read_only);
        let copy = source::copy_beside(self.database, options.with_classes([table]))?;
        source::catch_up(&copy).inspect(|why| source::warn_of_lag(why));
        Ok(Err(self.copy.get_or_init(|| copy)))
    }

    /// The number of records in a table, or a copy as from [`AtNode::persist`].
    pub(super) fn count(&self, name: &str) -> Result<Result<u64, &Database>, Failure> {
        self.persist(name, || {
            let dictionary = self.database.dictionary();
            let class = super::table(dictionary, name).map_err(Failure::new)?;
            let table = statements::encode(&Table::of(dictionary, class), &[]);
            head(&self.ask(RecordStep::Count, &table)?.1)
        })
    }

    /// Shows the image of each record of one snapshot. `scans` counts the calls that have begun to.
    pub(super) fn scan(
        &self,
        (dictionary, class): (&Dictionary, &ClassDef),
        scans: &mut usize,
        mut take: impl FnMut(&[u8]) -> Result<(), Failure>,
    ) -> Result<(), Trouble> {
        let table = statements::encode(&Table::of(dictionary, class), &[]);
        let mut reply = self.ask(RecordStep::Scan, &table)?;
        *scans += 1;
        loop {
            let mut from = Reader::new(&reply.1);
            while from.remaining() > 0 {
                let image = from.bytes().map_err(unreadable)?;
                dictionary.layout(class.id).check(dictionary, image).map_err(unreadable)?;
                take(image)?;
            }
            if !matches!(reply.0, End::More) {
                return Ok(());
            }
            reply = self.ask(RecordStep::ScanOn, &[]).map_err(|trouble| match trouble {
                Trouble::Passing(why) if *scans >= SCANS_MAX => Trouble::NeedsCopy(why),
                other => other,
            })?;
        }
    }

    /// Inserts rows into a transaction, which [`AtNode::commit`] must end next.
    pub(super) fn insert(&self, batch: &Batch, rows: &[u8]) -> Result<Inserted, Trouble> {
        head(&self.ask(RecordStep::Insert, &statements::encode(batch, rows))?.1)
    }

    /// Unless the node gives a verdict, the cluster is asked. Its answer is final.
    pub(super) fn commit(&self, id: TransactionId) -> Result<(), Trouble> {
        let failed = |why: &dyn std::fmt::Display| Failure::new(format!("a commit failed: {why}"));
        let asked = self.ask(RecordStep::Commit { ticket: id.sequence }, &[]);
        let trouble = match asked.and_then(|(_, tail)| head::<Option<String>>(&tail)) {
            Ok(None) => return Ok(()),
            Ok(Some(why)) => return Err(Trouble::Failed(failed(&why))),
            Err(trouble) => trouble,
        };
        let until = Instant::now() + self.node.timeout();
        loop {
            match self.database.outcome(id) {
                Ok(Outcome::Committed(_)) => return Ok(()),
                Ok(Outcome::NotCommitted) => return Err(trouble),
                Err(_) if Instant::now() < until && !interrupt::is_raised() => {}
                _ => break,
            }
            std::thread::sleep(PAUSE);
        }
        Err(Trouble::Failed(Failure { is_in_doubt: true, ..failed(&CommitError::InDoubt(id)) }))
    }

    /// The end and the tail of the reply to an order.
    fn ask(&self, step: RecordStep, tail: &[u8]) -> Result<(End, Vec<u8>), Trouble> {
        let check = || interrupt::check().map_err(|why| Trouble::Failed(Failure::new(why)));
        check()?;
        let order = Order { step: Step::Records(step), carried: Carried::default() };
        let may_open = !matches!(step, RecordStep::ScanOn | RecordStep::Commit { .. });
        let mut link = self.link.borrow_mut();
        let trouble = match link.exchange_bytes(&order, tail, may_open, &interrupt::is_raised) {
            Ok((reply, tail)) => match reply.end {
                End::Failed(it) if matches!(it.cause, Cause::Passing | Cause::Ended) => {
                    Trouble::Passing(it.message)
                }
                End::Failed(problem) => Trouble::NeedsCopy(problem.message),
                end => return Ok((end, tail)),
            },
            Err(Loss::Gone { why, .. }) => Trouble::Passing(why),
            Err(Loss::NoService) => {
                Trouble::NeedsCopy("the current node does not run statements".to_owned())
            }
            Err(Loss::Silence(why) | Loss::Refusal(why)) => Trouble::Failed(Failure::new(why)),
        };
        check()?;
        Err(trouble)
    }
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Trouble {
        Trouble::Failed(failure)
    }
}

fn head<Head: DeserializeOwned>(tail: &[u8]) -> Result<Head, Trouble> {
    statements::decode(tail).map(|(head, _)| head).ok_or_else(|| unreadable("no head"))
}

pub(super) fn unreadable(why: impl std::fmt::Display) -> Trouble {
    Trouble::Failed(Failure::new(format!("cannot read the answer of the node: {why}")))
}
