//! The digest of a run: a hash of all bytes that its nodes send and store, in their order.
//!
//! A change that should not alter behaviour must keep the digest of every seed. Of an encrypted
//! disk only the offsets and lengths count, because its nonces are never taken from a seed.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_kit::disk::Simulated;
use quorate_log::{Disk, File};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// All clones add to the same hash.
#[derive(Clone, Debug, Default)]
pub(crate) struct Digest(Arc<AtomicU64>);

/// A disk or a file whose writes are added to a digest.
#[derive(Debug)]
struct Hashed<T> {
    inner: T,
    digest: Digest,
    is_encrypted: bool,
}

impl Digest {
    pub(crate) fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Adds bytes, with the numbers that say when and where they go.
    pub(crate) fn add(&self, numbers: &[u64], bytes: &[u8]) {
        let add = |hash, number: &u64| xxh3_64_with_seed(&number.to_le_bytes(), hash);
        let hash = numbers.iter().fold(self.value(), add);
        self.0.store(xxh3_64_with_seed(bytes, hash), Ordering::Relaxed);
    }

    pub(crate) fn over(&self, disk: &Simulated, is_encrypted: bool) -> Arc<dyn Disk> {
        Arc::new(Hashed { inner: disk.clone(), digest: self.clone(), is_encrypted })
    }
}

impl<T> Hashed<T> {
    fn add(&self, offset: u64, bytes: &[u8]) {
        let content = if self.is_encrypted { &[] } else { bytes };
        self.digest.add(&[offset, bytes.len() as u64], content);
    }

    fn file(&self, inner: Box<dyn File>) -> Box<dyn File> {
        Box::new(Hashed { inner, digest: self.digest.clone(), is_encrypted: self.is_encrypted })
    }
}

impl Disk for Hashed<Simulated> {
    fn names(&self) -> io::Result<Vec<String>> {
        self.inner.names()
    }

    fn create(&self, name: &str, start: &[u8], bytes: u64) -> io::Result<Box<dyn File>> {
        self.digest.add(&[bytes], name.as_bytes());
        self.add(0, start);
        Ok(self.file(self.inner.create(name, start, bytes)?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(self.file(self.inner.open(name)?))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.digest.add(&[], name.as_bytes());
        self.inner.remove(name)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }

    fn new_checksum_seed(&self) -> io::Result<u64> {
        Ok(self.digest.value())
    }
}

impl File for Hashed<Box<dyn File>> {
    fn bytes(&self) -> io::Result<u64> {
        self.inner.bytes()
    }

    fn read(&self, offset: u64, to: &mut [u8]) -> io::Result<()> {
        self.inner.read(offset, to)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.add(offset, bytes);
        self.inner.write(offset, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.digest.add(&[], b"sync");
        self.inner.sync()
    }

    fn place(&self) -> io::Result<u128> {
        self.inner.place()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, run};

    #[test]
    fn a_seed_with_disks_has_the_same_digest_in_every_run() {
        let options = Options { disks: true, ..Options::default() };
        let [first, again, other] = [1, 1, 2].map(|seed| run(seed, &options).0.digest);
        assert_eq!(first, again);
        assert_ne!(first, other);
    }

    #[test]
    fn the_bytes_and_the_offset_of_a_write_count() {
        let after = |offset, bytes: &[u8]| {
            let digest = Digest::default();
            let mut file = digest.over(&Simulated::default(), false).create("a", &[], 9).unwrap();
            file.write(offset, bytes).unwrap();
            digest.value()
        };
        assert_ne!(after(0, b"a"), after(0, b"b"));
        assert_ne!(after(0, b"a"), after(1, b"a"));
    }
}
