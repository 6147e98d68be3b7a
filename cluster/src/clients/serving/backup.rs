//! Sends a backup to a caller, piece by piece as the socket takes it. Neither end holds a copy.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_durable::{BackupError, backup_of_tap};
use quorate_forks::Thread;
use tracing::info;

use super::UNSENT_BYTES_MAX;
use super::requests::TICK;
use super::visit::Host;
use crate::fresh::{FreshError, Freshness};
use crate::slot::Slot;
use crate::transport::{Line, Watch};
use crate::wall_clock::unix_ms;
use crate::wire::guest::{Admitted, FromNode};

/// A quorum answers much sooner. Without one, a backup with a warning is better than none.
const FRESH_LIMIT: Duration = Duration::from_secs(5);

/// How long the caller may take no byte, or take to store the backup: a pipe's reader may ask for a
/// password, and a sync of gigabytes takes minutes.
const PATIENCE: Duration = Duration::from_secs(600);

const GAVE_WAY: &str = "the node aborted the backup to free memory for commits. Write the backup \
    to a faster destination, or give the node more memory";

/// Sends it in a thread of its own, since writing a backup blocks. The node limits their number.
pub(super) fn start(host: Host, mut line: Line, admitted: Admitted) -> io::Result<()> {
    let (mut watch, _) = Watch::new()?;
    let run = move || {
        if let Err(why) = send(&host, &mut line, &mut watch, admitted) {
            info!(from = line.whence(), %why, "a guest disconnected");
        }
    };
    Thread::named("quorate-backup").spawn(run).map(drop)
}

/// Why the node cannot show that it has all commits.
fn lag(host: &Host) -> Option<FreshError> {
    let slot = Slot::new();
    host.node.fresh(Freshness::Linearizable, FRESH_LIMIT.as_millis() as u64, Arc::clone(&slot));
    slot.wait_for(2 * FRESH_LIMIT).map_or(Some(FreshError::NotListening), Result::err)
}

fn send(host: &Host, line: &mut Line, watch: &mut Watch, mut admitted: Admitted) -> io::Result<()> {
    let trouble = &mut admitted.standing.trouble;
    *trouble = trouble.take().or_else(|| Some(lag(host)?.to_string()));
    let (is_current, database) = (trouble.is_none(), host.applier.database());
    let mut sender = Sender { host, line, watch };
    host.caller.audit("sending a backup");
    sender.send(&FromNode::Admitted(admitted), 0)?;
    let tap = host.fit_tap(host.applier.image_tap());
    let index = match backup_of_tap(database, tap, None, &mut sender) {
        Ok(info) => info.index,
        Err(BackupError::Write(error)) if error.kind() == ErrorKind::OutOfMemory => {
            sender.send(&FromNode::Unable(GAVE_WAY.to_owned()), 0)?;
            return sender.await_receipt();
        }
        Err(error) => return Err(io::Error::other(error)),
    };
    if host.node.is_encrypted() {
        // An empty piece says so, and changes nothing for a caller of an older release.
        sender.send(&FromNode::Piece([].into()), 0)?;
    }
    sender.send(&FromNode::Reached(index), 0)?;
    sender.await_receipt()?;
    if is_current {
        database.note_backup(unix_ms());
    }
    sender.send(&FromNode::Receiving, 0)
}

struct Sender<'s> {
    host: &'s Host,
    line: &'s mut Line,
    watch: &'s mut Watch,
}

impl Sender<'_> {
    /// Blocks until at most `unsent_bytes` wait for the socket.
    fn send(&mut self, message: &FromNode, unsent_bytes: usize) -> io::Result<()> {
        self.line.send(message.encode())?;
        self.until(|line| Ok(line.unsent_bytes() <= unsent_bytes))
    }

    fn await_receipt(&mut self) -> io::Result<()> {
        self.until(|line| {
            line.excuse_silence();
            line.read()
        })
    }

    fn until(&mut self, is_done: impl Fn(&mut Line) -> io::Result<bool>) -> io::Result<()> {
        let start = Instant::now();
        while start.elapsed() < PATIENCE && !self.host.node.has_ended() {
            self.line.flush()?;
            if is_done(self.line)? {
                return Ok(());
            }
            self.watch.add(self.line)?;
            self.watch.wait(TICK)?;
        }
        Err(io::Error::other("the guest stopped reading its backup, or the node has stopped"))
    }
}

impl Write for Sender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = &bytes[..bytes.len().min(UNSENT_BYTES_MAX)];
        self.send(&FromNode::Piece(piece.into()), UNSENT_BYTES_MAX).map(|()| piece.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(()) // the message that ends the backup follows
    }
}
