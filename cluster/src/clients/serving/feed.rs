//! The data on its way to one guest: an image, and the commits and schema changes after it.
//!
//! More is taken from the tap only while little waits for the socket. So a slow guest fills its
//! tap, which ends at its limit; the guest then gets a new image once it reads again.

use std::io;
use std::time::{Duration, Instant};

use quorate_engine::{Index, Tap, TapEnd, Tapped, WriteSet};
use tracing::warn;

use super::UNSENT_BYTES_MAX;
use super::visit::Host;
use crate::replica::has_default_now;
use crate::transport::Line;
use crate::wire::guest::FromNode;

/// The most items that are taken from the tap before the guest's messages are read again.
pub(super) const TAKES_A_STEP: usize = 4096;

/// The pause before a guest that fell behind gets its next image.
const PAUSE: Duration = Duration::from_millis(250);

const RELOADS: &str = "a guest must reload its data: a class was emptied, which its release \
    cannot follow. Upgrade the guest";

/// The data on its way to the guest.
pub(super) struct Feed {
    /// The chosen classes, by their stored names.
    classes: Option<Vec<String>>,
    pub(super) tap: Option<Tap>,
    next_tap_at: Instant,
}

impl Feed {
    pub(super) fn new(classes: Option<Vec<String>>) -> Self {
        Self { classes, tap: None, next_tap_at: Instant::now() }
    }

    /// Queues the tap's items, as far as there is room; returns how many it took.
    pub(super) fn send(&mut self, host: &Host, line: &mut Line) -> io::Result<usize> {
        let (mut taken, mut reached) = (0, None);
        while taken < TAKES_A_STEP && line.unsent_bytes() < UNSENT_BYTES_MAX {
            match self.tap.as_mut().map(Tap::take) {
                None if Instant::now() < self.next_tap_at || reached.is_some() => break,
                None if host.applier.database().is_writer_busy() => break,
                None => line.send(self.open(host)?.encode())?,
                Some(Tapped::Piece(piece)) => line.send(FromNode::Piece(piece).encode())?,
                Some(Tapped::Commit(_, write_set))
                    if !host.knows_emptyings && WriteSet::has_emptying(&write_set) =>
                {
                    warn!(from = line.whence(), "{RELOADS}");
                    self.tap = None;
                }
                Some(Tapped::Commit(index, write_set)) => {
                    reached = None;
                    line.send(FromNode::Commit(index, write_set).encode())?;
                }
                Some(Tapped::SchemaChanged(index)) => match self.schema_change(host, index) {
                    Some(message) => {
                        reached = None;
                        line.send(message.encode())?;
                    }
                    None => self.tap = None,
                },
                Some(Tapped::Reached(index)) => reached = Some(index),
                Some(Tapped::Ended(end)) => {
                    self.tap = None;
                    if end == TapEnd::Behind {
                        warn!(from = line.whence(), "a guest fell behind and must reload its data");
                        self.next_tap_at = Instant::now() + PAUSE;
                    }
                }
                Some(_) => break,
            }
            taken += 1;
        }
        reached.map_or(Ok(()), |index| line.send(FromNode::Reached(index).encode()))?;
        Ok(taken)
    }

    /// The message for a schema change. `None` if the guest needs a new image: it is older, or the
    /// change has given it a class with records, or taken one that it may no longer read.
    fn schema_change(&mut self, host: &Host, index: Index) -> Option<FromNode> {
        let tap = self.tap.as_mut().filter(|_| host.knows_schema_changes)?;
        host.expect_readable(tap.dictionary()).ok()?;
        let classes = host.readable(tap.dictionary(), self.classes.as_deref());
        let digest = tap.follow_schema_change(classes.as_deref())?;
        Some(FromNode::SchemaChanged { index, ddl: tap.dictionary().to_kept_ddl(), digest })
    }

    fn open(&mut self, host: &Host) -> io::Result<FromNode> {
        let waker = host.waker.clone();
        let tap = host.fit_tap(host.applier.tap(host.queue_bytes, move || waker.wake_by_ref()));
        // Its next visit is told the reason.
        host.expect_readable(tap.dictionary()).map_err(io::Error::other)?;
        // Such a guest gets a new image after each schema change, so it passes here then too.
        if !host.knows_default_now && has_default_now(tap.dictionary()) {
            warn!(
                address = ?host.caller.address,
                "a guest runs an older release, which stores the year 2262 for this schema's \
                 DEFAULT CURRENT_TIMESTAMP (`= now`). Upgrade the guest before it inserts records"
            );
        }
        let tap = self.tap.insert(tap);
        if let Some(classes) = host.readable(tap.dictionary(), self.classes.as_deref()) {
            tap.choose(&classes);
        }
        Ok(FromNode::Image(tap.dictionary().to_kept_ddl()))
    }
}
