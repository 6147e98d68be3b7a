//! A slow disk: this crate defines `fsync` and `fdatasync`, and the linker prefers them to the C
//! library's. They wait, and then make the real system call. That affects the whole program, so
//! they are not in `quorate-kit`.

#![allow(unsafe_code)] // replacing a function of the C library needs its unmangled name

use std::ffi::{c_int, c_long};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use nix::libc;

/// The delay of a disk that hangs.
pub const HANGS_MS: u64 = u64::MAX;

static DELAY_MS: AtomicU64 = AtomicU64::new(0);
static LONGEST_MS: AtomicU64 = AtomicU64::new(0);

/// The longest sync since [`forget`], without the delay.
pub fn longest_ms() -> u64 {
    LONGEST_MS.load(Ordering::Relaxed)
}

/// Forgets the longest sync.
pub fn forget() {
    LONGEST_MS.store(0, Ordering::Relaxed);
}

/// Sets the delay of all syncs of this process, also of those that wait already.
pub fn delay(ms: u64) {
    DELAY_MS.store(ms, Ordering::Relaxed);
}

// SAFETY: it has the signature and the meaning of the function that it replaces.
#[unsafe(no_mangle)]
extern "C" fn fsync(file: c_int) -> c_int {
    sync(libc::SYS_fsync, file)
}

// SAFETY: as for `fsync`.
#[unsafe(no_mangle)]
extern "C" fn fdatasync(file: c_int) -> c_int {
    sync(libc::SYS_fdatasync, file)
}

fn sync(call: c_long, file: c_int) -> c_int {
    let start = Instant::now();
    while start.elapsed() < Duration::from_millis(DELAY_MS.load(Ordering::Relaxed)) {
        thread::sleep(Duration::from_millis(5));
    }
    let start = Instant::now();
    // SAFETY: both calls take one number, and touch no memory of this process.
    let result = unsafe { libc::syscall(call, c_long::from(file)) as c_int };
    LONGEST_MS.fetch_max(start.elapsed().as_millis() as u64, Ordering::Relaxed);
    result
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn the_syncs_of_the_standard_library_hang_until_the_delay_ends() {
        delay(HANGS_MS);
        let threads = [File::sync_all, File::sync_data]
            .map(|sync| thread::spawn(move || sync(&tempfile::tempfile()?)));
        thread::sleep(Duration::from_millis(200));
        assert!(!threads.iter().any(thread::JoinHandle::is_finished));
        delay(0);
        for thread in threads {
            thread.join().unwrap().unwrap();
        }
    }
}
