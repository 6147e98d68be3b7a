//! The guest's copy of the data: images are built beside it and replace it, commits are applied.
//!
//! A schema change converts the copy. The commits that arrive meanwhile wait in a backlog. So do
//! those behind a commit that lacks memory, until it gets some.
//!
//! Nothing from the node is trusted. After an error the copy is a state that the cluster had, and
//! the receiver gives up the connection; after [`TooSmall`] it gives up the visit.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{Applier, ImageBuilder, ImageError, Index, dictionary_digest};
use quorate_schema::Dictionary;
use tracing::warn;

use super::conversion::{Conversion, SchemaChange};
use super::error::TooSmall;
use crate::wire::guest::{INDEX_MAX, stored_names};

/// The most log indexes that may be skipped at once. A node reports its progress far more often.
const GAP_MAX: u64 = 1 << 24;

/// Beyond this backlog the guest gives up its conversion, and gets a new image.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The backlog is applied for this long before the guest's thread turns to its other work.
const SLICE: Duration = Duration::from_millis(50);

/// The pause before a commit that lacked memory is tried again.
const MEMORY_PAUSE: Duration = Duration::from_millis(500);

/// The data of a guest, and the changes that it has received and not applied yet.
pub(super) struct Copy {
    applier: Applier,
    stage: Stage,
    conversion: Option<Conversion>,
    /// The steps behind a conversion, each with its share of `backlog_bytes`.
    backlog: VecDeque<(Step, usize)>,
    backlog_bytes: usize,
    /// The first step of the backlog has lacked memory, and waits until then.
    retry_at: Option<Instant>,
}

/// A change that follows the image.
enum Step {
    Commit(Index, Arc<[u8]>),
    Reach(Index),
    SchemaChange(Box<SchemaChange>),
}

enum Stage {
    /// No commit can be applied before an image has arrived.
    Waiting,
    Building(Box<ImageBuilder>),
    Following,
}

/// Parses the schema that a node sent.
pub(super) fn parse(ddl: &str) -> io::Result<Dictionary> {
    let unreadable =
        "this application cannot read the cluster's schema. Its release of Quorate may be too old";
    Dictionary::parse_kept(ddl).map_err(|_| io::Error::other(unreadable))
}

impl Copy {
    pub(super) fn new(applier: Applier) -> Self {
        let backlog = VecDeque::new();
        Self {
            applier,
            stage: Stage::Waiting,
            conversion: None,
            backlog,
            backlog_bytes: 0,
            retry_at: None,
        }
    }

    /// Makes all applied commits visible, and returns the visible log index.
    pub(super) fn publish(&self) -> Index {
        if self.applier.applied() > self.visible_index() {
            self.applier.publish();
        }
        self.visible_index()
    }

    pub(super) fn visible_index(&self) -> Index {
        self.applier.database().visible_index()
    }

    /// True once the image of this connection is installed.
    pub(super) fn is_following(&self) -> bool {
        matches!(self.stage, Stage::Following)
    }

    /// The connection is gone, and with it the rest of an image or of a conversion.
    pub(super) fn break_off(&mut self) {
        self.stage = Stage::Waiting;
        self.conversion = None;
        self.backlog = VecDeque::new();
        self.backlog_bytes = 0;
        self.retry_at = None;
    }

    /// Returns the stored names that the chosen classes have in this image, if the guest has any.
    pub(super) fn begin_image(&mut self, ddl: &str) -> io::Result<Option<Vec<String>>> {
        self.break_off();
        let dictionary = parse(ddl)?;
        let (needed, builder) =
            if dictionary_digest(&dictionary) == self.applier.dictionary_digest() {
                (self.needed_in(self.applier.dictionary()), self.applier.image_builder())
            } else {
                (self.needed_in(&dictionary), self.applier.image_builder_of(Arc::new(dictionary)))
            };
        self.stage = Stage::Building(Box::new(builder));
        Ok(needed)
    }

    /// Adds a piece to the image. Returns the number of objects received, or `None` if this was the
    /// last piece and the image is now the visible state.
    pub(super) fn piece(&mut self, piece: &[u8]) -> io::Result<Option<u64>> {
        let Stage::Building(mut builder) = std::mem::replace(&mut self.stage, Stage::Waiting)
        else {
            return Err(io::Error::other(
                "received part of a state snapshot that had not been started",
            ));
        };
        let pushed = builder.push(piece);
        expect_within(builder.used_bytes(), self.applier.allowed_bytes_for(&builder))?;
        pushed.map_err(of_image)?;
        if builder.index() > Some(INDEX_MAX) {
            return Err(io::Error::other("received a state snapshot with an invalid log index"));
        }
        if !builder.is_complete() {
            let objects = builder.objects();
            self.stage = Stage::Building(builder);
            return Ok(Some(objects));
        }
        self.applier.adopt_built(*builder).map_err(of_image)?;
        self.stage = Stage::Following;
        Ok(None)
    }

    pub(super) fn commit(&mut self, index: Index, write_set: Arc<[u8]>) -> io::Result<()> {
        let bytes = write_set.len();
        self.take(Step::Commit(index, write_set), bytes)
    }

    /// Skips the log indexes up to this one.
    pub(super) fn reach(&mut self, index: Index) -> io::Result<()> {
        self.take(Step::Reach(index), 0)
    }

    /// The stored names that the chosen classes have in this schema, if the guest has any.
    pub(super) fn needed_in(&self, dictionary: &Dictionary) -> Option<Vec<String>> {
        self.applier.database().chosen_classes().map(|names| stored_names(dictionary, names))
    }

    /// Follows a schema change, whose text took `bytes`.
    pub(super) fn switch_schema(
        &mut self,
        schema_change: SchemaChange,
        bytes: usize,
    ) -> io::Result<()> {
        self.take(Step::SchemaChange(Box::new(schema_change)), bytes)
    }

    /// Ends a conversion that is prepared, and works on the backlog. True if more can be done now.
    pub(super) fn catch_up(&mut self) -> io::Result<bool> {
        if !self.is_behind() {
            return Ok(false);
        }
        let end = Instant::now() + SLICE;
        while Instant::now() < end {
            if self.retry_at.is_some_and(|at| Instant::now() < at) {
                return Ok(false);
            }
            self.switch_if_prepared()?;
            let next = self.conversion.is_none().then(|| self.backlog.pop_front()).flatten();
            let Some((step, bytes)) = next else { return Ok(false) };
            self.backlog_bytes -= bytes;
            self.perform(step)?;
        }
        Ok(true)
    }

    fn is_behind(&self) -> bool {
        self.conversion.is_some() || !self.backlog.is_empty()
    }

    fn take(&mut self, step: Step, content_bytes: usize) -> io::Result<()> {
        if !self.is_behind() {
            return self.perform(step);
        }
        if self.backlog_bytes > BACKLOG_BYTES_MAX {
            return Err(io::Error::other(
                "too many commits arrived during a schema change or a lack of memory",
            ));
        }
        let bytes = content_bytes + size_of::<(Step, usize)>();
        self.backlog_bytes += bytes;
        self.backlog.push_back((step, bytes));
        Ok(())
    }

    fn perform(&mut self, step: Step) -> io::Result<()> {
        match step {
            Step::Commit(index, write_set) => self.apply(index, write_set),
            Step::Reach(index) => self.skip_to(index),
            Step::SchemaChange(schema_change) => {
                self.skip_to_before(schema_change.index)?;
                let conversion = Conversion::begin(&self.applier, *schema_change)?;
                let has_thread = conversion.has_thread();
                self.conversion = Some(conversion);
                // Only `catch_up` ends a thread's work, however fast the thread was.
                if has_thread { Ok(()) } else { self.switch_if_prepared() }
            }
        }
    }

    fn switch_if_prepared(&mut self) -> io::Result<()> {
        let Some(conversion) = self.conversion.take_if(|it| it.is_prepared()) else {
            return Ok(());
        };
        conversion.finish()?;
        self.applier.publish(); // so that the old records can be freed before the next change
        self.expect_room()
    }

    fn apply(&mut self, index: Index, write_set: Arc<[u8]>) -> io::Result<()> {
        self.skip_to_before(index)?;
        let applied = match self.applier.database().chosen_classes() {
            Some(_) => self.applier.apply_part(index, &write_set),
            None => self.applier.apply(index, &write_set),
        };
        let has_waited = self.retry_at.take().is_some();
        if let Some(error) = applied.err().filter(|error| error.is_no_memory()) {
            if !has_waited {
                warn!(%error, "the guest cannot apply commits, and keeps trying");
            }
            self.retry_at = Some(Instant::now() + MEMORY_PAUSE);
            self.backlog.push_front((Step::Commit(index, write_set), 0));
            return Ok(());
        }
        applied.map_err(io::Error::other)?;
        self.expect_room()
    }

    fn expect_room(&self) -> io::Result<()> {
        expect_within(self.applier.used_bytes(), self.applier.allowed_bytes())
    }

    fn skip_to_before(&self, index: Index) -> io::Result<()> {
        self.skip_to(Index(index.0.checked_sub(1).ok_or_else(out_of_order)?))
    }

    fn skip_to(&self, index: Index) -> io::Result<()> {
        let applied = self.applier.applied().0;
        let gap = index.0.checked_sub(applied);
        if !self.is_following() || gap.is_none_or(|gap| gap > GAP_MAX) {
            return Err(out_of_order());
        }
        (applied + 1..=index.0).for_each(|index| self.applier.skip(Index(index)));
        Ok(())
    }
}

/// No leader knows a guest's limit, so the guest keeps it itself.
fn expect_within(used_bytes: u64, allowed_bytes: u64) -> io::Result<()> {
    if used_bytes <= Applier::with_reserve(allowed_bytes) {
        return Ok(());
    }
    Err(io::Error::other(TooSmall { allowed_bytes: Some(allowed_bytes) }))
}

fn of_image(error: ImageError) -> io::Error {
    match error {
        ImageError::Memory => io::Error::other(TooSmall { allowed_bytes: None }),
        other => io::Error::other(other),
    }
}

fn out_of_order() -> io::Error {
    io::Error::other("received a commit out of order")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use quorate_engine::{Database, DatabaseParams, Isolation, Tapped};

    use super::*;

    /// A node that has added a field to a large class, a copy from before, and the change.
    fn changed() -> (Database, Copy, SchemaChange) {
        let old = parse("declare database d; class A { string text; list; };").unwrap();
        let open = || Database::open("d", old.clone(), DatabaseParams::default()).unwrap();
        let node = open();
        node.transact(Isolation::Snapshot, |tx| {
            let values = [("text", "a".repeat(4_000).as_str().into())];
            (0..500).try_for_each(|_| tx.insert_values("A", &values).map(drop))
        })
        .unwrap();
        let mut tap = node.applier().tap(usize::MAX, || {});
        let mut copy = Copy::new(open().applier());
        copy.begin_image(&old.to_kept_ddl()).unwrap();
        while let Tapped::Piece(piece) = tap.take() {
            copy.piece(&piece).unwrap();
        }
        let new = "declare database d; class A { string text; nullable string s; list; };";
        let dictionary = parse(new).unwrap();
        let from = dictionary_digest(&old);
        let index =
            node.applier().switch_schema_standalone(from, &Arc::new(dictionary.clone())).unwrap();
        assert_eq!(tap.take(), Tapped::SchemaChanged(index));
        let digest = tap.follow_schema_change(None).unwrap();
        (node, copy, SchemaChange { index, dictionary, digest })
    }

    fn finish(copy: &mut Copy) -> io::Result<()> {
        while copy.is_behind() {
            copy.catch_up()?;
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    #[test]
    fn a_large_class_is_converted_beside_the_guests_thread_while_later_steps_wait() {
        let (node, mut copy, schema_change) = changed();
        let index = schema_change.index;
        copy.switch_schema(schema_change, 0).unwrap();
        copy.reach(index.next()).unwrap();
        assert_eq!(copy.publish().next(), index, "this thread has converted the class");
        finish(&mut copy).unwrap();
        assert_eq!(copy.publish(), index.next());
        assert_eq!(copy.applier.state_hash(), node.state_hash());
    }

    #[test]
    #[cfg(feature = "planted-bugs")]
    fn a_commit_that_lacks_memory_waits_with_those_behind_it() {
        quorate_kit::in_own_process(|| {
            let ddl = "declare database d; class A { string text; list; };";
            let capture = Arc::new(quorate_kit::doubles::Capture::default());
            let [node, guest] = [(); 2].map(|()| {
                Database::open_with(
                    "d",
                    parse(ddl).unwrap(),
                    DatabaseParams::default(),
                    capture.clone(),
                )
                .unwrap()
            });
            let mut copy = Copy { stage: Stage::Following, ..Copy::new(guest.applier()) };
            node.transact(Isolation::Snapshot, |tx| tx.insert_values("A", &[("text", "a".into())]))
                .unwrap_err();
            quorate_engine::refuse_memory(0..u64::MAX);
            copy.commit(Index(1), capture.take().unwrap().write_set).unwrap();
            copy.reach(Index(2)).unwrap();
            assert_eq!((copy.catch_up().unwrap(), copy.publish()), (false, Index(0)));
            quorate_engine::refuse_memory(0..0);
            finish(&mut copy).unwrap();
            assert!(copy.publish() == Index(2) && copy.applier.used_bytes() > 0);
        });
    }

    #[test]
    fn a_conversion_that_differs_or_has_too_long_a_backlog_changes_nothing() {
        for differs in [true, false] {
            let (_, mut copy, mut schema_change) = changed();
            let before = copy.applier.digest(&[]);
            let later = schema_change.index.next();
            schema_change.digest ^= u128::from(differs);
            let mut followed = copy.switch_schema(schema_change, 0);
            if !differs {
                let large: Arc<[u8]> = vec![0; 1 << 20].into();
                followed = (0..65).try_for_each(|_| copy.commit(later, Arc::clone(&large)));
            }
            let error = followed.and_then(|()| finish(&mut copy)).unwrap_err().to_string();
            assert!(error.contains(if differs { "differs" } else { "too many" }), "{error}");
            copy.break_off();
            assert_eq!(copy.applier.digest(&[]), before);
        }
    }
}
