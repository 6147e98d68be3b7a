//! A backup that a node of a running cluster sends. It passes through, and is never held whole.

use std::io::{self, Cursor, Read, Write};
use std::sync::Arc;

use quorate_durable::{Backup, BackupError, BackupInfo};
use quorate_log::Key;

use super::{GuestError, GuestOptions, search};
use crate::client::{AdminClient, AdminClientError};
use crate::inspector::accept_for_backup;
use crate::wire::WANTS_BACKUP;
use crate::wire::guest::{FromGuest, FromNode, Visit};

/// A full backup of a running cluster, on its way from one of the nodes. It takes a few megabytes
/// of memory, and no guest's place. The caller needs the role reader, for all classes.
///
/// ```no_run
/// use quorate::{ClusterBackup, GuestOptions, NewFile};
///
/// let mut backup = ClusterBackup::begin("127.0.0.1:7000", &GuestOptions::default())?;
/// let mut file = NewFile::create("shop.backup")?;
/// backup.write_to(&mut file)?;
/// file.keep()?;
/// backup.confirm();
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct ClusterBackup {
    client: AdminClient,
    lag: Option<String>,
    is_whole: bool,
    key: Option<Key>,
    is_node_encrypted: bool,
}

impl ClusterBackup {
    /// Asks the node at `address`, with the credentials and the timeout of `options`. Blocks until
    /// the node has all acknowledged commits, or knows that it cannot get them.
    ///
    /// # Errors
    ///
    /// As [`Database::visit`](crate::Database::visit). After [`GuestError::Unsupported`], the
    /// node's release may still serve a guest, whose copy can be backed up.
    pub fn begin(address: &str, options: &GuestOptions) -> Result<Self, GuestError> {
        let GuestOptions { timeout, credentials, .. } = options;
        let (client, admitted) =
            search::knock(address, *timeout, credentials, &Visit::default(), WANTS_BACKUP)?;
        Ok(Self {
            client,
            lag: admitted.standing.trouble,
            is_whole: false,
            key: None,
            is_node_encrypted: false,
        })
    }

    /// Encrypts the backup as it arrives. Without this it is plain, even if the node's data
    /// directory is encrypted: a node's key never leaves it.
    #[must_use]
    pub fn with_key(mut self, key: Key) -> Self {
        accept_for_backup(&key); // the node's data may have it
        self.key = Some(key);
        self
    }

    /// Why the backup may lack acknowledged commits, as from a node without a quorum.
    pub fn lag(&self) -> Option<&str> {
        self.lag.as_deref()
    }

    /// Blocks until the whole backup is written and flushed. Call it once.
    ///
    /// # Errors
    ///
    /// [`BackupError::Write`], also if the node breaks off. The partial output cannot be restored.
    pub fn write_to(&mut self, to: impl Write) -> Result<BackupInfo, BackupError> {
        BackupInfo::sealing(to, self.key.clone().as_ref(), |to| self.pass(to))
    }

    fn pass(&mut self, to: &mut dyn Write) -> Result<BackupInfo, BackupError> {
        let mut passing = Passing { backup: self, to, piece: Cursor::default() };
        let info = Backup::read(&mut passing).map_err(io::Error::other)?.info().clone();
        while passing.pass_piece()? {}
        to.flush()?;
        Ok(info)
    }

    /// Whether the backup that was written is plain, although the node's data directory is
    /// encrypted.
    pub fn lacks_key(&self) -> bool {
        self.is_node_encrypted && self.key.is_none()
    }

    /// Tells the node that the backup is stored, for its
    /// [time of the last backup](crate::NodeHealth::last_backup_unix_ms).
    pub fn confirm(mut self) {
        if self.is_whole {
            // The backup is good even if the node has gone meanwhile.
            let _ = self.client.exchange(FromGuest::Ping(0).encode());
        }
    }
}

/// Writes each piece as it arrives, and lets the head of the backup be read on the way.
struct Passing<'p> {
    backup: &'p mut ClusterBackup,
    to: &'p mut dyn Write,
    piece: Cursor<Arc<[u8]>>,
}

impl Passing<'_> {
    /// False after the last piece.
    fn pass_piece(&mut self) -> io::Result<bool> {
        if self.backup.is_whole {
            return Ok(false);
        }
        let payload = self.backup.client.next_message().map_err(broken)?;
        match FromNode::decode(&payload).map_err(io::Error::other)? {
            FromNode::Piece(piece) if piece.is_empty() => self.backup.is_node_encrypted = true,
            FromNode::Piece(piece) => {
                self.to.write_all(&piece)?;
                self.piece = Cursor::new(piece);
            }
            FromNode::Reached(_) => self.backup.is_whole = true,
            FromNode::Unable(why) => return Err(io::Error::other(why)),
            _ => {
                return Err(io::Error::other(
                    "the node sent an unexpected message during the backup",
                ));
            }
        }
        Ok(!self.backup.is_whole)
    }
}

impl Read for Passing<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            self.pass_piece()?;
        }
        self.piece.read(bytes)
    }
}

/// The client's own texts speak of changes that may still happen.
fn broken(error: AdminClientError) -> io::Error {
    io::Error::other(match error {
        AdminClientError::Broken { addr, kind } => {
            format!("the connection to {addr} broke ({kind})")
        }
        AdminClientError::TimedOut { addr, waited_ms } => {
            format!("no data received from {addr} for {waited_ms} ms")
        }
        other => other.to_string(),
    })
}
