//! The key of a folder: checking it before anything is written, changing it, and converting a
//! folder from plain to encrypted or back.
//!
//! All three logs hold the same data key, wrapped by the user's key. The first that can be read
//! counts, so a change of the key takes effect with one write.
//!
//! Opening never converts: whoever can write to the folder could then have plain data of their own
//! accepted.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use quorate_log::{
    DataKey, Disk, Folder, FolderKey, Home, Key, Log, LogError, Outside, Params, ReadFolder, Seal,
    Untouched,
};
use tracing::warn;

use crate::recovery::{Disks, LOG, PARTS, in_folder};
use crate::{Durability, DurableError, schema};

/// This file is beside the log while the folder is being converted.
const CONVERTING: &str = "converting";

/// How the copy is called that a node makes of its folder before it joins a recovered cluster. The
/// number of that cluster's epoch follows.
pub const BEFORE_RECOVERY: &str = "before-recovery-";

/// Whether opening the folder would accept these keys. It may be in use, and is not changed.
#[doc(hidden)]
pub fn check_key(
    folder: &Path,
    key: Option<&Key>,
    former: Option<&Key>,
) -> Result<(), DurableError> {
    let [log, a, b] =
        PARTS.map(|part| Arc::new(ReadFolder::unlocked(&folder.join(part))) as Arc<dyn Disk>);
    Disks { log, checkpoints: [a, b] }.unlock(key, former).map(drop)
}

/// Changes the key of a closed data directory, of a standalone database or a node. `None` stands
/// for an unencrypted data directory.
///
/// From one key to another, only the wrapped data key is replaced. To or from `None`, all data is
/// rewritten, which needs disk space for a copy of the log or of one checkpoint.
///
/// # Errors
///
/// [`DurableError`]. No data is lost by an error or a power cut: repeat the call. It also succeeds
/// if the data directory has the key `to` already.
pub fn change_key(
    folder: impl AsRef<Path>,
    from: Option<&Key>,
    to: Option<&Key>,
) -> Result<(), DurableError> {
    let folder = folder.as_ref();
    Home::existing(&folder.join(LOG)).map_err(DurableError::of_folder(folder, LOG))?;
    let durability = Durability::sync(folder);
    let disks = Disks::lock(&durability)?;
    let is_sealed = |aside: &PathBuf| {
        let outside = ReadFolder::open(aside).map(|disk| Outside::of(&disk));
        matches!(outside, Ok(Ok(Outside::Wrapped(_) | Outside::KeyLost)))
    };
    if from.is_none()
        && to.is_some()
        && let Some(plain) = set_aside(folder).find(|aside| !is_sealed(aside))
    {
        return Err(DurableError::PlainRemains(plain));
    }
    let seal = disks.change_key(from, to).map_err(|error| in_folder(error, &durability))?;
    wrap_set_aside(folder, &seal);
    Ok(())
}

/// The schema of a closed standalone database, as the text of its file `log/schema`; `None` if the
/// data directory has no such file, as that of a node.
///
/// # Errors
///
/// [`DurableError`], if the data directory is in use, the key is not its own, or the file is
/// damaged.
pub fn stored_schema(folder: &Path, key: Option<&Key>) -> Result<Option<String>, DurableError> {
    let disks = Disks::read(folder)?.unlock(key, None)?;
    let text = schema::file::read(&*disks.log).map_err(DurableError::of_folder(folder, LOG))?;
    let whole = |text| String::from_utf8(text).ok().filter(|text| !text.is_empty());
    text.map(|text| whole(text).ok_or(DurableError::NoSchema)).transpose()
}

/// The logs that were set aside, or were about to replace a damaged one.
fn set_aside(folder: &Path) -> impl Iterator<Item = PathBuf> {
    let places = PARTS.into_iter().flat_map(move |part| {
        let beside =
            ["damaged-", "salvaged", "new"].map(|end| (folder.to_owned(), format!("{part}.{end}")));
        beside.into_iter().chain([(folder.join(part), "damaged-".to_owned())])
    });
    let find = |(place, start): (PathBuf, String)| {
        let entries = fs::read_dir(place).into_iter().flatten().flatten();
        let named = entries.filter(move |it| it.file_name().to_string_lossy().starts_with(&start));
        named.map(|entry| entry.path()).filter(|path| path.is_dir())
    };
    let copies = find((folder.to_owned(), BEFORE_RECOVERY.to_owned()));
    places.flat_map(find).chain(copies.flat_map(|copy| PARTS.map(|part| copy.join(part))))
}

/// A log that was set aside holds the data key too, which a former key must not open any more.
pub(crate) fn wrap_set_aside(folder: &Path, seal: &Seal) {
    let Seal::Keyed(key) = seal else { return };
    for aside in set_aside(folder) {
        let stored = Folder::open(&aside).map(|disk| key.store(&(Arc::new(disk) as _)));
        if !matches!(stored, Ok(Ok(true))) {
            warn!(
                aside = %aside.display(),
                "the former key may still decrypt this set-aside log. Delete the log if you no \
                 longer need its data"
            );
        }
    }
}

/// The data key of the first log that has one, if one of `keys` opens it, and that key.
fn find<'k>(
    outsides: &[Outside],
    keys: [Option<&'k Key>; 2],
) -> Result<Option<(FolderKey, &'k Key)>, DurableError> {
    let Some(Outside::Wrapped(wrapped)) =
        outsides.iter().find(|it| matches!(it, Outside::Wrapped(_)))
    else {
        // Without a checksum, the flag of a plain batch may just be damaged.
        let is_lost = outsides.contains(&Outside::KeyLost) && !outsides.contains(&Outside::Plain);
        return if is_lost { Err(DurableError::KeyLost) } else { Ok(None) };
    };
    let found = keys.into_iter().flatten().find_map(|key| {
        let data = DataKey::from_wrapped(wrapped, key)?;
        Some((FolderKey { data, wrapped: Arc::clone(wrapped) }, key))
    });
    let refusal = if keys == [None; 2] { DurableError::KeyNeeded } else { DurableError::WrongKey };
    found.map(Some).ok_or(refusal)
}

impl Disks {
    /// These disks, ready for use with `key`. If they have the key `former`, that is changed.
    ///
    /// # Errors
    ///
    /// [`DurableError::WrongKey`] and the other errors about keys: nothing was written.
    pub fn unlock(&self, key: Option<&Key>, former: Option<&Key>) -> Result<Disks, DurableError> {
        if self.is_half_converted()? {
            return Err(DurableError::HalfConverted);
        }
        let outsides = self.outsides()?;
        let found = find(&outsides, [key, key.and(former)])?;
        let Some(key) = key else { return Ok(self.sealed(&Seal::Plain)) };
        for (disk, outside) in self.all().into_iter().zip(&outsides) {
            // Beside encrypted logs, batches without a state are damage, whatever they look like.
            if *outside == Outside::Plain && (found.is_none() || Log::has_state(&**disk)?) {
                return Err(DurableError::NotEncrypted);
            }
        }
        key.expect_fit()?;
        let own = match found {
            Some((own, opener)) if opener == key => own,
            found => FolderKey::new(found.map(|(own, _)| own.data), key)?,
        };
        for (disk, outside) in self.all().into_iter().zip(&outsides) {
            // With a former key, an interrupted change may have left its wrapping in a second copy.
            if matches!(outside, Outside::Wrapped(it) if *it != own.wrapped || former.is_some()) {
                own.store(disk)?;
            } else if former.is_some() && *outside == Outside::KeyLost {
                warn!(
                    "a damaged state file may still open with the former key; run quorate doctor"
                );
            }
        }
        Ok(self.sealed(&Seal::Keyed(own)))
    }

    /// [`Disks::unlock`], if there is a key that the disks do not have yet.
    pub(crate) fn with_key_of(self, durability: &Durability) -> Result<Disks, DurableError> {
        match (&durability.key, self.log.seal()) {
            (Some(key), Seal::Plain) => self.unlock(Some(key), durability.former_key.as_ref()),
            _ => Ok(self),
        }
    }

    /// [`change_key`] on any disks. Returns their new seal.
    ///
    /// # Errors
    ///
    /// As [`change_key`].
    pub fn change_key(&self, from: Option<&Key>, to: Option<&Key>) -> Result<Seal, DurableError> {
        if from.is_some() == to.is_some() {
            return Ok(self.unlock(to, from)?.log.seal().clone());
        }
        let outsides = self.outsides()?;
        let found = find(&outsides, [from, to])?.map(|(own, _)| own);
        to.map_or(Ok(()), Key::expect_fit)?;
        if !self.is_half_converted()? {
            let present = self.unlock(from.or(to).filter(|_| found.is_some()), None)?;
            if found.is_some() == to.is_some() {
                return Ok(present.log.seal().clone());
            }
            present.check()?;
            self.log
                .create(CONVERTING, &[], 0)
                .map_err(LogError::disk("starting the conversion"))?;
        }
        let old = found.map_or(Seal::Plain, Seal::Keyed);
        let new = match (to, &old) {
            (None, _) => Seal::Plain,
            (Some(key), Seal::Plain) => Seal::Keyed(FolderKey::new(None, key)?),
            (Some(_), _) => old.clone(),
        };
        let rewrite = |part: usize| {
            let seal =
                if matches!(outsides[part], Outside::Wrapped(_)) { &old } else { &Seal::Plain };
            Log::rewrite(seal.over(Arc::clone(self.all()[part])), &new)
        };
        // While anything is encrypted, the log is: it has the key, and keeps older releases out.
        if to.is_some() {
            rewrite(0)?;
        }
        schema::file::convert(&self.log, &old, &new)
            .map_err(LogError::disk("converting the schema file"))?;
        (1..=2).chain(to.is_none().then_some(0)).try_for_each(rewrite)?;
        let ended = self.log.remove(CONVERTING).and_then(|()| self.log.names());
        ended.map_err(LogError::disk("finishing the conversion"))?;
        Ok(new)
    }

    /// Finds damage and a lack of room before a conversion begins, while the folder still opens.
    fn check(&self) -> Result<(), DurableError> {
        if !Log::is_there(&*self.log)? {
            // A new log would hide from a node that it has lost one.
            return Err(LogError::Damaged { file: "state".into(), offset: 0, last_good: 0 }.into());
        }
        for (disk, part) in self.all().into_iter().zip(PARTS) {
            if !Log::is_there(&**disk)? {
                continue;
            }
            let opened = Log::open(Arc::new(Untouched(Arc::clone(disk))), Params::default());
            let mut read: Result<u64, _> =
                opened.and_then(|(log, _)| log.entries(0).map(|it| Ok(it?.2.len() as u64)).sum());
            if let Err(LogError::Damaged { file, .. }) = &mut read {
                *file = format!("{part}/{file}");
            }
            let needed = read? / 4 * 5 + Params::default().file_bytes;
            if disk.free_bytes().is_ok_and(|free| free < needed) {
                let why = format!("the conversion needs {needed} free bytes and was not started");
                let full = io::Error::new(io::ErrorKind::StorageFull, why);
                return Err(LogError::disk("converting")(full).into());
            }
        }
        Ok(())
    }

    /// These disks with a seal that is known to be theirs.
    #[must_use]
    pub fn sealed(&self, seal: &Seal) -> Disks {
        let [log, a, b] = self.all().map(|disk| seal.over(Arc::clone(disk)));
        Disks { log, checkpoints: [a, b] }
    }

    fn all(&self) -> [&Arc<dyn Disk>; 3] {
        [&self.log, &self.checkpoints[0], &self.checkpoints[1]]
    }

    fn outsides(&self) -> Result<Vec<Outside>, LogError> {
        self.all().into_iter().map(|disk| Outside::of(&**disk)).collect()
    }

    fn is_half_converted(&self) -> Result<bool, LogError> {
        match self.log.open(CONVERTING) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            opened => opened
                .map(|_| true)
                .map_err(LogError::disk("checking for an interrupted conversion")),
        }
    }
}
