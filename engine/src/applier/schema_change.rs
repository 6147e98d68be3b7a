//! The applier's work for schema changes, and its turns with the commits at the writer's lock.
//!
//! A preparation takes the lock for about a millisecond at a time. While commits come, it then
//! leaves the lock to them for three times as long.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_forks::locks::MutexGuard;
use quorate_schema::Dictionary;

use super::{Applier, Unwritten};
use crate::schema_change::Plan;
use crate::writer::{Limited, Writer};
use crate::{EvolveError, Index, SchemaChangeError, clock};

/// The weight of the first slice, and of the largest. Each has twice that of the one before.
const SLICE_WEIGHTS: (u64, u64) = (8, 1024);

/// A pause is this many times as long as its slice.
const PAUSE_FACTOR: u32 = 3;

/// A slice that took longer was probably interrupted by the system.
const PAUSE_MAX: Duration = Duration::from_millis(30);

/// The pauses go on for this many slices after a commit: the next may be waiting for a disk or for
/// other nodes.
const PAUSES_AFTER_COMMIT: u32 = 16;

impl Applier {
    /// Applies a schema change at `index`: the working state becomes the one that
    /// [`Applier::evolve`] gives, and later log items use `dictionary`. The dictionary is published
    /// with the state: a transaction uses the dictionary of its snapshot.
    ///
    /// Records and indexes that stay as they are cost nothing. A new index, and a class whose
    /// fields change, take time linear in the class, unless [`Applier::prepare_schema_change`] has
    /// done that work. Any preparation ends here.
    ///
    /// The records of a local class are converted if they fit; otherwise the class starts empty.
    /// Subscribers are notified of a gap, as every record may have changed.
    ///
    /// Classes and fields should keep their numbers, since running programs remember them: see
    /// [`Dictionary::numbered_like`].
    ///
    /// # Errors
    ///
    /// As [`Applier::evolve`], but the change is decided, so the records may grow beyond their
    /// limit. Nothing has changed then, not even the log index: to continue, call
    /// [`Applier::skip`] or [`Applier::note`] for it.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn switch_schema(
        &self,
        index: Index,
        dictionary: &Arc<Dictionary>,
    ) -> Result<(), EvolveError> {
        assert_eq!(index, self.applied().next(), "applied out of order");
        let plan = self.plan(dictionary).inspect_err(|_| self.abandon_schema_change())?;
        self.prepare(&plan, Limited::Nothing, &|| false)?;
        let mut writer = self.database.shared.writer.lock();
        writer.finish_schema_change(&plan, Limited::Nothing)?;
        self.switch_to_prepared(&mut writer, index);
        Ok(())
    }

    /// [`Applier::switch_schema`] for a guest, with the `digest` of
    /// [`Tap::follow_schema_change`](crate::Tap::follow_schema_change). False if the converted
    /// records would have another digest: nothing has changed then.
    #[doc(hidden)]
    pub fn switch_schema_like(
        &self,
        index: Index,
        dictionary: &Arc<Dictionary>,
        digest: u128,
    ) -> Result<bool, EvolveError> {
        assert_eq!(index, self.applied().next(), "applied out of order");
        let plan = self.plan(dictionary).inspect_err(|_| self.abandon_schema_change())?;
        let mut writer = self.database.shared.writer.lock();
        writer.finish_schema_change(&plan, Limited::Nothing)?;
        if writer.prepared_digest() != digest {
            writer.abandon_schema_change();
            return Ok(false);
        }
        self.switch_to_prepared(&mut writer, index);
        Ok(true)
    }

    /// [`Applier::prepare_schema_change`], [`Applier::switch_schema`] and [`Applier::publish`] for
    /// a database that orders its own commits. Commits go on meanwhile; other schema changes wait.
    /// `from` is the digest of the dictionary to be replaced.
    pub fn switch_schema_standalone(
        &self,
        from: u128,
        dictionary: &Arc<Dictionary>,
    ) -> Result<Index, SchemaChangeError> {
        self.switch_schema_standalone_if(from, dictionary, None)
    }

    /// As [`Applier::switch_schema_standalone`], but `Stale` if the condition does not hold.
    pub fn switch_schema_standalone_if(
        &self,
        from: u128,
        dictionary: &Arc<Dictionary>,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        let shared = &self.database.shared;
        if shared.commit_path.is_some() {
            let reason = "a guest cannot change it. Change it on a node of the cluster".to_owned();
            return Err(SchemaChangeError::Unsupported { reason });
        }
        let _turn = shared.dictionaries.changing.lock();
        let expect_open = || match shared.is_closed() {
            true => Err(SchemaChangeError::Unavailable { reason: "the database is closed".into() }),
            false => Ok(()),
        };
        expect_open()?;
        let condition = condition.map(|condition| (condition, self.scan_of(condition.class)));
        let is_stale = |writer: &mut Writer| {
            self.dictionary_digest() != from
                || condition.as_ref().is_some_and(|(it, reads)| !it.holds(writer, None, reads))
        };
        if is_stale(&mut shared.writer.lock()) {
            return Err(SchemaChangeError::Stale);
        }
        let plan = self.plan(dictionary)?;
        self.prepare(&plan, Limited::All, &|| shared.is_closed())?;
        let mut writer = shared.writer.lock();
        expect_open().inspect_err(|_| writer.abandon_schema_change())?;
        if plan.from != from || is_stale(&mut writer) {
            writer.abandon_schema_change();
            return Err(SchemaChangeError::Stale);
        }
        writer.finish_schema_change(&plan, Limited::All)?;
        let index = writer.root().index.next();
        self.switch_to_prepared(&mut writer, index);
        shared.publish(&mut writer);
        Ok(index)
    }

    /// Does the long work of a schema change beside the commits. Blocks its caller, which may be
    /// any thread, until that is done or `is_cancelled` returns true. A class that is converted
    /// takes memory for a second copy, outside of the segment's limit.
    ///
    /// Commits keep the result current, finished or not, until [`Applier::switch_schema`], the
    /// preparation of another dictionary, an installed image or [`Applier::abandon_schema_change`];
    /// it is also dropped if a commit needs its memory. The call returns `Ok` in these cases too,
    /// so ask [`Applier::is_quick_to_switch`] afterwards.
    ///
    /// # Errors
    ///
    /// Only [`EvolveError::Memory`], and then the preparation is dropped. Records that do not fit
    /// are refused by [`Applier::switch_schema`], as commits may still change them.
    pub fn prepare_schema_change(
        &self,
        dictionary: &Arc<Dictionary>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), EvolveError> {
        let Ok(plan) = self.plan(dictionary) else { return Ok(()) };
        let is_alone = self.database.shared.open_writers.is_some();
        self.prepare(&plan, if is_alone { Limited::All } else { Limited::Replicated }, is_cancelled)
    }

    /// Drops the result of [`Applier::prepare_schema_change`], and ends a call of it that is under
    /// way.
    pub fn abandon_schema_change(&self) {
        let mut writer = self.database.shared.writer.lock();
        writer.abandon_schema_change();
        self.database.shared.start_upkeep(&mut writer);
    }

    /// True if [`Applier::switch_schema`] to `dictionary` would now take no time in proportion to
    /// the data: nothing has to be converted, the classes are small, or the change is prepared. The
    /// call itself takes time linear in the schema.
    pub fn is_quick_to_switch(&self, dictionary: &Arc<Dictionary>) -> bool {
        self.ask(dictionary, |writer, plan| writer.is_quick_to_switch(plan))
    }

    /// Whether the records would stay within their limit after [`Applier::switch_schema`], and
    /// leave some room for inserts. Call it before the schema change is logged, since the nodes
    /// that apply the change cannot refuse it.
    ///
    /// The cost does not depend on the data. So the growth of a large class is estimated from a
    /// sample, unless the change is prepared.
    pub fn has_room_to_switch(&self, dictionary: &Arc<Dictionary>) -> bool {
        self.ask(dictionary, Writer::has_room_to_switch)
    }

    /// Refuses a schema change that would take the local classes beyond their limit. It estimates
    /// as [`Applier::has_room_to_switch`] does.
    pub fn expect_local_room(&self, dictionary: &Dictionary) -> Result<(), EvolveError> {
        let fits = self.ask(&Arc::new(dictionary.clone()), Writer::has_local_room_to_switch);
        if fits { Ok(()) } else { Err(EvolveError::Memory) }
    }

    fn plan(&self, dictionary: &Arc<Dictionary>) -> Result<Arc<Plan>, EvolveError> {
        Plan::new(&self.database.shared.dictionaries, dictionary).map(Arc::new)
    }

    /// The answer for the plan of a change; true for a change that is refused without any work.
    fn ask(&self, to: &Arc<Dictionary>, question: impl Fn(&mut Writer, &Plan) -> bool) -> bool {
        loop {
            let Ok(plan) = self.plan(to) else { return true };
            let mut writer = self.database.shared.writer.lock();
            if plan.from == self.dictionary_digest() {
                return question(&mut writer, &plan);
            }
        }
    }

    fn prepare(
        &self,
        plan: &Arc<Plan>,
        limited: Limited,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), EvolveError> {
        let (mut weight, mut seen, mut pauses) = (SLICE_WEIGHTS.0, None, 0);
        while !is_cancelled() {
            let mut writer = self.database.shared.writer.lock();
            let (began, now) = (clock::now(), (writer.root().index, writer.root().local_index));
            match seen.replace(now) {
                None if plan.from != self.dictionary_digest() => break,
                None => {
                    writer.expect_room_to_convert(plan, limited)?;
                    writer.begin_schema_change(plan);
                }
                Some(before) if before != now => pauses = PAUSES_AFTER_COMMIT,
                Some(_) => {}
            }
            let has_more = writer.prepare_more(plan, weight, limited);
            self.database.shared.start_upkeep(&mut writer);
            if !has_more? {
                break;
            }
            MutexGuard::unlock_fair(writer);
            weight = SLICE_WEIGHTS.1.min(2 * weight);
            if pauses > 0 {
                pauses -= 1;
                std::thread::park_timeout(PAUSE_MAX.min(began.elapsed() * PAUSE_FACTOR));
            }
        }
        Ok(())
    }

    fn switch_to_prepared(&self, writer: &mut Writer, index: Index) {
        let shared = &self.database.shared;
        writer.switch_schema(index, &shared.dictionaries);
        shared.installed.store(index.0, Ordering::Release);
    }
}
