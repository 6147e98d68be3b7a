//! A disk in memory that loses unsynced data, tears writes and fails.
#![allow(clippy::unwrap_used, reason = "only tests use it")]

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_log::{Disk, File};

use crate::Random;

impl Random {
    /// The sequence that the tests of disks were recorded with.
    pub fn for_disk(seed: u64) -> Self {
        Self::congruential(seed, 1_442_695_040_888_963)
    }
}

/// The hardware's atomic unit of writing, in bytes.
const SECTOR: usize = 512;

/// The unit that the system accepts or refuses as a whole, in bytes.
const PAGE: usize = 4096;

#[derive(Clone, Debug, Default)]
struct Content {
    /// Unique, except for the copies that [`Simulated::copy`] makes of this file.
    place: u128,
    on_disk: Vec<u8>,
    /// Sectors written since the last sync, with their places.
    unsynced: Vec<(usize, Vec<u8>)>,
    /// Sectors that a failed sync did not write: they are read until the power goes, and no later
    /// sync writes them. So it is on Linux.
    forgotten: Vec<(usize, Vec<u8>)>,
}

impl Content {
    /// The content as a process reads it.
    fn seen(&self) -> Vec<u8> {
        let mut seen = vec![0; self.on_disk.len()];
        self.read(0, &mut seen).expect("the length is the file's");
        seen
    }

    /// A piece of it, or `None` if the file is too short.
    fn read(&self, offset: usize, to: &mut [u8]) -> Option<()> {
        let end = offset + to.len();
        to.copy_from_slice(self.on_disk.get(offset..end)?);
        for (at, sector) in self.forgotten.iter().chain(&self.unsynced) {
            let shared = offset.max(*at)..end.min(at + sector.len());
            if !shared.is_empty() {
                put(to, shared.start - offset, &sector[shared.start - at..shared.end - at]);
            }
        }
        Some(())
    }
}

fn put(to: &mut [u8], at: usize, bytes: &[u8]) {
    to[at..at + bytes.len()].copy_from_slice(bytes);
}

/// A temporary fault: for a while each operation fails, and may have done a part of its work.
#[derive(Debug)]
pub struct Trouble {
    /// The system's error.
    pub error: Passing,
    /// The number of operations that succeed before the fault begins.
    pub after: u64,
    /// The number of operations that then fail.
    pub lasts: u64,
    /// How much the operations that fail do all the same.
    pub chance: Random,
}

/// Temporary errors of a system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passing {
    /// One with a name.
    Kind(io::ErrorKind),
    /// One that has only a number, which is the same on Linux and macOS.
    Number(i32),
}

impl Passing {
    /// Each of them: no room, a quota, a disk that is away, too many open files.
    pub const ALL: [Passing; 10] = [
        Passing::Kind(io::ErrorKind::StorageFull),
        Passing::Kind(io::ErrorKind::QuotaExceeded),
        Passing::Kind(io::ErrorKind::TimedOut),
        Passing::Kind(io::ErrorKind::StaleNetworkFileHandle),
        Passing::Kind(io::ErrorKind::Interrupted),
        Passing::Kind(io::ErrorKind::ReadOnlyFilesystem),
        Passing::Kind(io::ErrorKind::OutOfMemory),
        Passing::Number(5),  // EIO
        Passing::Number(23), // ENFILE
        Passing::Number(24), // EMFILE
    ];

    fn error(self) -> io::Error {
        match self {
            Passing::Kind(kind) => kind.into(),
            Passing::Number(number) => io::Error::from_raw_os_error(number),
        }
    }

    /// A write that fails with this error has certainly not written everything.
    pub fn is_for_want_of_room(self) -> bool {
        matches!(self, Passing::Kind(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
    }
}

#[derive(Debug, Default)]
struct Machine {
    files: BTreeMap<String, Content>,
    /// How many files were ever created.
    made: u128,
    /// After so many more operations all fail, if any limit is set.
    left: Option<u64>,
    fails_sync: bool,
    files_max: Option<usize>,
    /// The room that the disk reports, if it reports any.
    free_bytes: Option<u64>,
    trouble: Option<Trouble>,
}

impl Machine {
    fn operate(&mut self) -> io::Result<()> {
        match &mut self.left {
            Some(0) => return Err(io::Error::other("the power is off")),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(())
    }

    /// The trouble of this operation, if it is in any.
    fn trouble(&mut self) -> Option<&mut Trouble> {
        let trouble = self.trouble.as_mut()?;
        if trouble.after > 0 {
            trouble.after -= 1;
            return None;
        }
        trouble.lasts = trouble.lasts.checked_sub(1)?;
        Some(trouble)
    }

    /// For operations that write nothing: fails during a fault, unless the fault is a lack of room.
    fn avoid_trouble(&mut self) -> io::Result<()> {
        let needs_no_room = self.trouble.as_ref().is_some_and(|t| t.error.is_for_want_of_room());
        if needs_no_room {
            return Ok(());
        }
        self.trouble().map_or(Ok(()), |trouble| Err(trouble.error.error()))
    }
}

/// The simulated disk. All clones are the same disk.
#[derive(Clone, Debug, Default)]
pub struct Simulated(Arc<Mutex<Machine>>);

#[derive(Debug)]
struct Handle(Simulated, String);

impl Simulated {
    fn machine(&self) -> MutexGuard<'_, Machine> {
        self.0.lock().unwrap()
    }

    /// The power goes off after so many more operations; never if `None`.
    pub fn fail_after(&self, operations: Option<u64>) {
        self.machine().left = operations;
    }

    /// The number of files with names that end in `end`.
    pub fn names_of(&self, end: &str) -> usize {
        self.machine().files.keys().filter(|name| name.ends_with(end)).count()
    }

    /// The next sync fails, and its data will never be written.
    pub fn fail_sync(&self) {
        self.machine().fails_sync = true;
    }

    /// The disk has room for this many files; `None` for any number.
    pub fn limit_files(&self, files: Option<usize>) {
        self.machine().files_max = files;
    }

    /// Sets the free space that the disk reports.
    pub fn report_free_bytes(&self, bytes: u64) {
        self.machine().free_bytes = Some(bytes);
    }

    /// The disk gets into trouble, which passes.
    pub fn begin_trouble(&self, trouble: Trouble) {
        self.machine().trouble = Some(trouble);
    }

    /// True until the fault's last operation has failed.
    pub fn is_in_trouble(&self) -> bool {
        self.machine().trouble.as_ref().is_some_and(|trouble| trouble.lasts > 0)
    }

    /// Nothing fails any more.
    pub fn heal(&self) {
        let mut machine = self.machine();
        (machine.left, machine.fails_sync, machine.files_max) = (None, false, None);
        machine.trouble = None;
    }

    /// Cuts the power: a random subset of the unsynced sectors survives.
    pub fn lose_power(&self, chance: &mut Random) {
        let mut machine = self.machine();
        (machine.left, machine.trouble) = (None, None);
        let kept_of_ten = chance.below(11);
        for content in machine.files.values_mut() {
            content.forgotten.clear();
            for (at, sector) in std::mem::take(&mut content.unsynced) {
                if chance.below(10) < kept_of_ten {
                    put(&mut content.on_disk, at, &sector);
                }
            }
        }
    }

    /// Cuts the power before any unsynced sector has left the system's cache.
    pub fn lose_cache(&self) {
        for content in self.machine().files.values_mut() {
            (content.unsynced, content.forgotten) = (Vec::new(), Vec::new());
        }
    }

    /// Changes files as the test likes.
    pub fn edit(&self, edit: impl FnOnce(&mut BTreeMap<String, Vec<u8>>)) {
        let mut machine = self.machine();
        let seen = machine.files.iter().map(|(name, content)| (name.clone(), content.seen()));
        let mut files: BTreeMap<String, Vec<u8>> = seen.collect();
        edit(&mut files);
        let place = |name: &str| machine.files.get(name).map_or(0, |content| content.place);
        let whole = |(name, on_disk): (String, Vec<u8>)| {
            let place = place(&name);
            (name, Content { place, on_disk, ..Content::default() })
        };
        machine.files = files.into_iter().map(whole).collect();
    }

    /// How long all files are.
    pub fn bytes(&self) -> usize {
        self.machine().files.values().map(|content| content.on_disk.len()).sum()
    }

    /// A copy of the disk as a power cut would leave it now, without any unsynced data.
    pub fn copy_cut(&self) -> Simulated {
        let mut files = self.machine().files.clone();
        for content in files.values_mut() {
            (content.unsynced, content.forgotten) = (Vec::new(), Vec::new());
        }
        Simulated(Arc::new(Mutex::new(Machine { files, ..Machine::default() })))
    }

    /// The same disk as it is now, all of it synced, as snapshots of disks have it.
    pub fn copy(&self) -> Simulated {
        let Machine { files, made, .. } = &*self.machine();
        let whole = |content: &Content| {
            let (place, on_disk) = (content.place, content.seen());
            Content { place, on_disk, ..Content::default() }
        };
        let files = files.iter().map(|(name, content)| (name.clone(), whole(content))).collect();
        let copy = Machine { files, made: *made, ..Machine::default() };
        Simulated(Arc::new(Mutex::new(copy)))
    }

    /// Puts copies in the place of all files.
    pub fn copy_files(&self) {
        let machine = &mut *self.machine();
        for content in machine.files.values_mut() {
            machine.made += 1 << 64;
            content.place = machine.made;
        }
    }

    /// Writes a block of a file to another place, overwriting the block there.
    pub fn misdirect(&self, chance: &mut Random) -> String {
        const BLOCK: usize = 4096;
        let mut machine = self.machine();
        let names: Vec<String> = machine.files.keys().cloned().collect();
        let mut place = || {
            let name = names[chance.below(names.len() as u64) as usize].clone();
            let blocks = machine.files[&name].on_disk.len() / BLOCK;
            (name, chance.below(blocks as u64) as usize * BLOCK)
        };
        let (from, to) = (place(), place());
        let block = machine.files[&from.0].on_disk[from.1..from.1 + BLOCK].to_vec();
        put(&mut machine.files.get_mut(&to.0).unwrap().on_disk, to.1, &block);
        format!("{from:?} written to {to:?}")
    }

    /// Changes a byte of a file, or some blocks; returns a description.
    pub fn damage(&self, chance: &mut Random) -> String {
        let mut machine = self.machine();
        let mut files: Vec<_> = machine.files.iter_mut().collect();
        files.retain(|(_, content)| !content.on_disk.is_empty());
        let (name, content) = files.swap_remove(chance.below(files.len() as u64) as usize);
        let at = chance.below(content.on_disk.len() as u64) as usize;
        let blocks = [0, 1, 4096, 40_000][chance.below(4) as usize];
        let end = (at + blocks + 1).min(content.on_disk.len());
        content.on_disk[at..end].iter_mut().for_each(|byte| *byte ^= 0x5A);
        format!("{name} at {at}, {} bytes", end - at)
    }

    /// Damages the newest batch of a log in one of [`END_DAMAGES`] ways; returns a description, or
    /// `None` if there is no batch. All writes count as synced afterwards.
    pub fn damage_end(&self, way: u64, chance: &mut Random) -> Option<String> {
        let mut what = None;
        self.edit(|files| {
            let Some((name, at, used)) = newest_batch(files) else { return };
            let file = files.get_mut(&name).unwrap();
            let (end, length) = ((at + used).min(file.len()), file.len());
            let bit = 1 << chance.below(8);
            match way {
                0 => file[at + chance.below(HEADER as u64) as usize] ^= bit,
                1 => file[at + HEADER + chance.below((end - at - HEADER) as u64) as usize] ^= bit,
                2 => file[at..at + HEADER].fill(0),
                3 => file[at..end.next_multiple_of(PAGE).min(length)].fill(0),
                4 => file[at..].fill(0),
                5 => file[at.saturating_sub(2 * PAGE)..].fill(0xFF),
                6 => file.truncate(at),
                _ => drop(files.remove(&name)),
            }
            what = Some(format!("{name} at {at}, in way {way}"));
        });
        what
    }

    /// Cuts a file short.
    pub fn truncate_any(&self, chance: &mut Random) -> String {
        let mut machine = self.machine();
        let number = chance.below(machine.files.len() as u64) as usize;
        let (name, content) = machine.files.iter_mut().nth(number).unwrap();
        let bytes = chance.below(content.on_disk.len() as u64) as usize;
        content.on_disk.truncate(bytes);
        format!("{name} cut to {bytes} bytes")
    }

    /// Removes a file, and returns its name.
    pub fn remove_any(&self, chance: &mut Random) -> String {
        let mut machine = self.machine();
        let number = chance.below(machine.files.len() as u64) as usize;
        let name = machine.files.keys().nth(number).unwrap().clone();
        machine.files.remove(&name);
        name
    }
}

/// The number of ways of [`Simulated::damage_end`].
pub const END_DAMAGES: u64 = 8;

/// The length of a batch's header, in bytes.
const HEADER: usize = 56;

/// The file, the offset and the length without padding of the batch with the highest sequence.
fn newest_batch(files: &BTreeMap<String, Vec<u8>>) -> Option<(String, usize, usize)> {
    let mut batches = Vec::new();
    for (name, bytes) in files {
        let blocks = bytes.as_chunks::<PAGE>().0.iter().enumerate();
        for (number, block) in blocks.filter(|(_, block)| block.starts_with(b"QLB1")) {
            let sequence = u64::from_le_bytes(block[8..16].try_into().unwrap());
            let body = u32::from_le_bytes(block[48..52].try_into().unwrap()).max(1);
            batches.push((sequence, (name.clone(), number * PAGE, HEADER + body as usize)));
        }
    }
    batches.into_iter().max().map(|(_, batch)| batch)
}

impl Disk for Simulated {
    fn names(&self) -> io::Result<Vec<String>> {
        let mut machine = self.machine();
        machine.operate()?;
        machine.avoid_trouble()?;
        Ok(machine.files.keys().cloned().collect())
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        let mut machine = self.machine();
        machine.operate()?;
        if machine.files_max.is_some_and(|most| machine.files.len() >= most) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let trouble = machine.trouble().map(|trouble| {
            let is_there = !trouble.error.is_for_want_of_room() && trouble.chance.below(3) == 0;
            (trouble.error.error(), is_there)
        });
        if let Some((error, false)) = trouble {
            return Err(error);
        }
        let mut on_disk = start.to_vec();
        on_disk.resize(bytes as usize, 0);
        machine.made += 1;
        let place = machine.made;
        machine.files.insert(name.into(), Content { place, on_disk, ..Content::default() });
        match trouble {
            Some((error, _)) => Err(error), // it has its name, which could not be synced
            None => Ok(Box::new(Handle(self.clone(), name.into()))),
        }
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut machine = self.machine();
        machine.operate()?;
        machine.avoid_trouble()?;
        machine.files.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(Handle(self.clone(), name.into())))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut machine = self.machine();
        machine.operate()?;
        machine.avoid_trouble()?;
        machine.files.remove(name);
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(self.machine().free_bytes.unwrap_or(u64::MAX))
    }
}

impl File for Handle {
    fn place(&self) -> io::Result<u128> {
        Ok(self.0.machine().files[&self.1].place)
    }

    fn bytes(&self) -> io::Result<u64> {
        Ok(self.0.machine().files[&self.1].on_disk.len() as u64)
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        let mut machine = self.0.machine();
        machine.avoid_trouble()?;
        let read = machine.files[&self.1].read(offset as usize, to);
        read.ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut machine = self.0.machine();
        let mut failed = machine.operate();
        // The last one before the power goes may have written some of it.
        let mut written = if failed.is_err() { bytes.len() / 2 } else { bytes.len() };
        if failed.is_ok()
            && let Some(trouble) = machine.trouble()
        {
            // Whole pages, from the first on.
            let pages = bytes.len().div_ceil(PAGE) as u64;
            let most = if trouble.error.is_for_want_of_room() { pages } else { pages + 1 };
            written = bytes.len().min(trouble.chance.below(most) as usize * PAGE);
            failed = Err(trouble.error.error());
        }
        let content = machine.files.get_mut(&self.1).unwrap();
        let end = offset as usize + bytes.len();
        content.on_disk.resize(content.on_disk.len().max(end), 0); // one that was cut short
        let is_rewritten = |at: usize| {
            at.checked_sub(offset as usize).is_some_and(|into| into < written && into % SECTOR == 0)
        };
        content.forgotten.retain(|(at, _)| !is_rewritten(*at));
        for (number, sector) in bytes[..written].chunks(SECTOR).enumerate() {
            let at = offset as usize + number * SECTOR;
            content.unsynced.push((at, sector.to_vec()));
        }
        failed
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut machine = self.0.machine();
        machine.operate()?;
        let fails = std::mem::take(&mut machine.fails_sync);
        if machine.files[&self.1].unsynced.is_empty() {
            return machine.avoid_trouble();
        }
        let mut trouble = machine.trouble().map(|trouble| {
            (trouble.error.error(), Random::for_disk(trouble.chance.below(1 << 30)))
        });
        let content = machine.files.get_mut(&self.1).unwrap();
        if fails {
            content.forgotten.append(&mut content.unsynced);
            return Err(io::Error::other("the disk did not write"));
        }
        // The newest of each place.
        let unsynced: BTreeMap<_, _> = std::mem::take(&mut content.unsynced).into_iter().collect();
        for (at, sector) in unsynced {
            // During a fault each sector may be stored, stay only in the cache, or be lost.
            match trouble.as_mut().map_or(0, |(_, chance)| chance.below(3)) {
                0 => put(&mut content.on_disk, at, &sector),
                1 => content.forgotten.push((at, sector)),
                _ => {}
            }
        }
        trouble.map_or(Ok(()), |(error, _)| Err(error))
    }
}
