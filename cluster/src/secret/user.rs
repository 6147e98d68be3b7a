//! A secret that the programs of one user share, and no other user of the machine knows.
//!
//! It is kept in a file that only this user can read. The folder does not depend on environment
//! variables, which differ between tests, services and a terminal. If the user has no home, as in
//! some containers, a runtime folder takes its place.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use nix::fcntl::{Flock, FlockArg, OFlag};
use nix::unistd::{User, geteuid};
use tracing::warn;

use super::{BYTES_MAX, BYTES_MIN, random};

/// The file's name; its folder may hold other files too.
const FILE: &str = ".secret";

/// The secret if no folder can keep it: only this process knows it.
static UNKEPT: OnceLock<String> = OnceLock::new();

/// The secret of this user, for clusters whose nodes are all applications of one user on one
/// machine, as in tests: `ClusterParams::with_secret(user_secret())`. It is generated on first use,
/// and kept in `.quorate` in the user's home.
///
/// Nodes and operators without a secret of their own present this one where a secret is required.
/// So the user's other applications can connect to such a cluster as if it had none, and other
/// users cannot.
pub fn user_secret() -> String {
    if let Some(known) = known().into_iter().next() {
        return known;
    }
    let drawn = format!("{:032x}", random().expect("the system has random bits"));
    let kept = folders().into_iter().find_map(|folder| keep(&folder, &drawn).ok());
    kept.unwrap_or_else(|| {
        warn!("cannot store the user's secret in any directory, so only this process knows it");
        UNKEPT.get_or_init(|| drawn).clone()
    })
}

/// The secrets that programs of this user may have got from [`user_secret`].
pub(super) fn known() -> Vec<String> {
    let kept = folders().into_iter().filter_map(|folder| read(&folder).ok());
    kept.chain(UNKEPT.get().cloned()).collect()
}

/// The folders that may hold the secret, the best first.
fn folders() -> Vec<PathBuf> {
    let id = geteuid();
    let home = User::from_uid(id).ok().flatten().map(|user| user.dir.join(".quorate"));
    let others = [format!("/run/user/{id}/quorate"), format!("/tmp/quorate-{id}")];
    home.into_iter().chain(others.map(PathBuf::from)).collect()
}

/// Stores the secret in a folder, and returns the secret found there afterwards: another process
/// may have been first.
fn keep(folder: &Path, secret: &str) -> io::Result<String> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => check(&fs::symlink_metadata(folder)?)?,
    }
    // The file gets its name only when it is complete.
    let draft = folder.join(format!("{FILE}-{:032x}", random().ok_or(io::ErrorKind::Other)?));
    quorate_forks::reserve_stdio();
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&draft)?;
    let written = file.write_all(secret.as_bytes()).and_then(|()| file.sync_all());
    let named = written.and_then(|()| fs::hard_link(&draft, folder.join(FILE)));
    let kept = match named {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => read(folder).or_else(|error| replace(folder, &draft, error)),
    };
    let _ = fs::remove_file(&draft); // it may have become the file
    kept
}

/// Replaces a truncated file with the draft, and returns the secret found there afterwards.
fn replace(folder: &Path, draft: &Path, error: io::Error) -> io::Result<String> {
    if error.kind() != io::ErrorKind::InvalidData {
        return Err(error);
    }
    // One process at a time: the next process finds this one's secret.
    let lock = Flock::lock(File::open(folder)?, FlockArg::LockExclusive);
    let _guard = lock.map_err(|(_, error)| error)?;
    read(folder).or_else(|_| {
        fs::rename(draft, folder.join(FILE))?;
        read(folder)
    })
}

fn read(folder: &Path) -> io::Result<String> {
    check(&fs::symlink_metadata(folder)?)?;
    let flags = (OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits();
    let file: File = OpenOptions::new().read(true).custom_flags(flags).open(folder.join(FILE))?;
    check(&file.metadata()?)?;
    let mut secret = String::new();
    file.take(BYTES_MAX as u64).read_to_string(&mut secret)?;
    let is_whole = secret.trim().len() >= BYTES_MIN;
    if is_whole { Ok(secret) } else { Err(io::ErrorKind::InvalidData.into()) }
}

/// Refuses a file or folder that is not private to this user.
fn check(found: &Metadata) -> io::Result<()> {
    let is_own = found.uid() == geteuid().as_raw() && found.mode() & 0o077 == 0;
    if is_own { Ok(()) } else { Err(io::ErrorKind::PermissionDenied.into()) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};
    use std::thread;

    use super::*;

    #[test]
    fn the_first_one_is_kept_and_all_get_it() {
        let place = tempfile::tempdir().unwrap();
        let folder = place.path().join("quorate");
        let secrets: Vec<String> = thread::scope(|scope| {
            let drawn = (0..8).map(|number| format!("{number:032}")).collect::<Vec<_>>();
            let keep = |one: String| {
                scope.spawn({
                    let folder = &folder;
                    move || keep(folder, &one)
                })
            };
            let keeping: Vec<_> = drawn.into_iter().map(keep).collect();
            keeping.into_iter().map(|one| one.join().unwrap().unwrap()).collect()
        });
        assert!(secrets.iter().all(|one| one.len() == 32 && *one == secrets[0]), "{secrets:?}");
        assert_eq!(read(&folder).unwrap(), secrets[0]);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
        let mode = |path: &Path| fs::metadata(path).unwrap().mode() & 0o777;
        assert_eq!((mode(&folder), mode(&folder.join(FILE))), (0o700, 0o600));
    }

    #[test]
    fn a_file_truncated_by_a_power_cut_is_replaced() {
        let place = tempfile::tempdir().unwrap();
        let folder = place.path().join("quorate");
        keep(&folder, "0123456789abcdef").unwrap();
        fs::write(folder.join(FILE), "").unwrap();
        read(&folder).unwrap_err();
        assert_eq!(keep(&folder, "fedcba9876543210").unwrap(), "fedcba9876543210");
        assert_eq!(read(&folder).unwrap(), "fedcba9876543210");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1);
    }

    #[test]
    fn a_file_that_others_can_read_or_replace_is_ignored() {
        let place = tempfile::tempdir().unwrap();
        let (folder, file) = (place.path().join("quorate"), place.path().join("quorate/.secret"));
        keep(&folder, "0123456789abcdef").unwrap();
        let set = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode));
        for (path, open, closed) in [(&folder, 0o755, 0o700), (&file, 0o640, 0o600)] {
            set(path, open).unwrap();
            read(&folder).unwrap_err();
            set(path, closed).unwrap();
            read(&folder).unwrap();
        }
        set(&folder, 0o711).unwrap();
        keep(&folder, "0123456789abcdef").unwrap_err();
        let link = place.path().join("link");
        symlink(&folder, &link).unwrap();
        read(&link).unwrap_err();
    }

    #[test]
    fn a_user_has_one_secret() {
        let secret = user_secret();
        assert_eq!((secret.len(), user_secret()), (32, secret.clone()));
        assert_eq!(known()[0], secret);
    }
}
