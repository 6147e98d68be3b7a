//! A log on disk: numbered entries in order. Synced entries survive a power cut.
//!
//! ```text
//!   append(entries) --> one batch, one write        open --> state, entries, or the damage
//!   sync()          --> one fdatasync                         |
//!   save_state(..)  --> two copies, one after the other       v
//!   release(index)  --> files are used again        entries(from): reads and checks again
//! ```
//!
//! This crate knows files, batches and numbers. The layers above decide the meaning of an entry,
//! when to sync and when to acknowledge. The crate must never know a schema, a transaction or a
//! node, start a thread, or read a clock.
//!
//! On a disk with a [`Seal`], the entries are encrypted and the state is signed.
//!
//! # Guarantees
//!
//! After [`Log::sync`] returns, [`Log::open`] finds every entry appended before it, even after a
//! crash or a power cut. It may also find any prefix of the batches appended since, each one whole.
//! Replaced entries do not come back once their replacement is synced; released entries may.
//!
//! Damage is not mistaken for absence: if a synced batch cannot be read, opening fails and says
//! where ([`LogError::Damaged`]). One case looks the same as writes torn by a power cut: damage
//! from some point up to the very end. [`Log::mark`] records how far the log was synced, so such
//! damage is detected if it begins before the newest mark. Call it about once a second, and when
//! there is nothing else to write. Later damage cuts the log, which [`Recovered::was_cut`] reports:
//! always with [`Params::marks_end`], otherwise only if a lost batch is still recognisable.
//!
//! A temporary disk error (no room, an unreachable disk, too many open files) does not end the log:
//! the operation is refused, or kept and retried, see [`LogError::passes`]. After a failed sync the
//! system may have dropped the data that it could not write, so everything written since the last
//! good sync is written again before the next sync counts. Other errors end the log. Reopening it
//! likewise rewrites the batches that are not known to be synced.

mod batch;
mod disk;
mod end;
mod error;
mod excerpt;
mod folder;
mod handle;
mod home;
mod key;
mod log;
mod new_file;
mod pieces;
#[cfg(feature = "planted-bugs")]
mod planted;
mod read_folder;
mod recovery;
mod remains;
mod samples;
mod scan;
mod seal;
mod sealed;
mod state;
mod unsynced;

pub use disk::{Disk, File};
pub use error::LogError;
pub use excerpt::Excerpt;
pub use folder::Folder;
pub use home::Home;
pub use key::{Key, KeyError};
pub use log::{Entry, Log, Params, Shortage};
pub use new_file::NewFile;
pub use pieces::Pieces;
#[cfg(feature = "planted-bugs")]
pub use planted::Bug;
pub use read_folder::ReadFolder;
pub use recovery::{Entries, LostWrite, Recovered};
pub use remains::Untouched;
pub use seal::{DataKey, Sealer};
pub use sealed::{FolderKey, Outside, Seal};
