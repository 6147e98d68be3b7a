//! Children that outlive descriptors which their parent closes, or opens during the fork.

#![allow(unsafe_code, clippy::unwrap_used)] // the tests have to fork

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use nix::libc;
use quorate_forks::{Unshared, between_forks, depth, unshared};

/// A child that lives until this is dropped, and how it ended.
struct Child {
    id: libc::pid_t,
    life: Option<UnixStream>,
}

impl Child {
    /// Forks a child that evaluates `is_right`, and then waits until it is told to exit.
    fn fork(is_right: impl FnOnce() -> bool) -> Child {
        let (life, end) = UnixStream::pair().unwrap();
        // SAFETY: the child calls nothing that another thread could have locked, and ends here.
        unsafe {
            let id = libc::fork();
            assert!(id >= 0, "{}", io::Error::last_os_error());
            if id > 0 {
                (&life).read_exact(&mut [0]).unwrap(); // it has begun
                return Child { id, life: Some(life) };
            }
            let is_right = is_right();
            let _ = (&end).write_all(b"a");
            let _ = (&end).read(&mut [0]);
            libc::_exit(if is_right { 0 } else { 1 });
        }
    }

    fn was_right(mut self) -> bool {
        self.wait() == 0
    }

    fn wait(&mut self) -> i32 {
        let Some(mut life) = self.life.take() else { return 0 };
        life.write_all(b"a").unwrap(); // others that were forked have copies, so it would not close
        let mut status = 1;
        // SAFETY: it is a child of this process, and `status` is there for the answer.
        unsafe { libc::waitpid(self.id, &mut status, 0) };
        status
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.wait();
    }
}

fn pair() -> (UnixStream, UnixStream) {
    let (one, two) = UnixStream::pair().unwrap();
    two.set_nonblocking(true).unwrap();
    (one, two)
}

/// Whether a descriptor is `/dev/null`, with close-on-exec set.
fn is_nothing(number: RawFd) -> bool {
    // SAFETY: plain numbers of the kernel's, for which zeros are valid.
    unsafe {
        let (mut found, mut null): (libc::stat, libc::stat) = std::mem::zeroed();
        let are_there = libc::fstat(number, &mut found) == 0
            && libc::stat(c"/dev/null".as_ptr(), &mut null) == 0;
        let is_private = libc::fcntl(number, libc::F_GETFD) & libc::FD_CLOEXEC != 0;
        are_there && is_private && found.st_rdev == null.st_rdev
    }
}

#[test]
fn a_connection_ends_with_its_process_though_a_child_lives() {
    let (mut shared, mut hears_nothing) = pair();
    let (mut own, mut hears) = pair();
    let kept = Unshared::new(&own);
    let number = own.as_raw_fd();
    let child = Child::fork(|| is_nothing(number));
    own.write_all(b"a").unwrap();
    assert_eq!(hears.read(&mut [0; 8]).unwrap(), 1, "the parent's is as it was");
    drop((kept, own));
    assert_eq!(hears.read(&mut [0; 8]).unwrap(), 0);
    shared.write_all(b"a").unwrap();
    drop(shared);
    assert_eq!(hears_nothing.read(&mut [0; 8]).unwrap(), 1);
    let error = hears_nothing.read(&mut [0; 8]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock, "the child has any other");
    assert!(child.was_right());
}

#[test]
fn there_is_room_for_any_number_of_them() {
    let all: Vec<_> = (0..200)
        .map(|_| {
            let file = File::open("/").unwrap();
            (Unshared::new(&file), file)
        })
        .collect();
    let count = || all.iter().filter(|(_, file)| is_nothing(file.as_raw_fd())).count();
    let child = Child::fork(|| count() == 200);
    assert!(child.was_right());
    assert_eq!(count(), 0);
}

#[test]
fn a_number_that_a_child_uses_again_is_its_own() {
    let file = File::open("/").unwrap();
    let number = file.as_raw_fd();
    let _kept = Unshared::new(&file);
    let child = Child::fork(|| {
        // As daemons do: all that was open is closed, and its numbers are used for other things.
        // SAFETY: this child uses `file` no more.
        let again = unsafe {
            libc::close(number);
            libc::open(c"/".as_ptr(), libc::O_RDONLY)
        };
        let own = File::open("/").unwrap();
        let _kept = Unshared::new(&own);
        let of_grandchild = Child::fork(|| !is_nothing(again) && is_nothing(own.as_raw_fd()));
        again == number && of_grandchild.was_right()
    });
    assert!(child.was_right());
}

#[test]
fn a_process_with_as_many_files_as_it_may_have_forks_like_any_other() {
    let child = Child::fork(|| {
        let few = libc::rlimit { rlim_cur: 64, rlim_max: 64 };
        // SAFETY: it reads the limits and keeps nothing.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &few) };
        let (first, second) = (File::open("/").unwrap(), File::open("/").unwrap());
        let _kept = (Unshared::new(&first), Unshared::new(&second));
        let (life, end) = UnixStream::pair().unwrap();
        let mut all: Vec<OwnedFd> = Vec::new();
        while let Ok(file) = File::open("/") {
            all.push(file.into());
        }
        // SAFETY: as in `Child::fork`, which would open more.
        let status = unsafe {
            let id = libc::fork();
            if id == 0 {
                let are_gone = [&first, &second].map(|file| is_nothing(file.as_raw_fd()));
                libc::_exit(if are_gone == [true; 2] { 0 } else { 1 });
            }
            let mut status = 1;
            libc::waitpid(id, &mut status, 0);
            status
        };
        drop((life, end));
        status == 0
    });
    assert!(child.was_right());
}

/// Locks a file until its last descriptor is closed.
fn lock(path: &Path) -> io::Result<(Unshared, File)> {
    let open = || OpenOptions::new().write(true).create(true).truncate(false).open(path);
    let (kept, file) = unshared(open)?;
    // SAFETY: a call that touches no memory.
    match unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) } {
        0 => Ok((kept, file)),
        _ => Err(io::Error::last_os_error()),
    }
}

#[test]
fn children_forked_while_a_lock_is_made_do_not_keep_it() {
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..8 {
        let forking = thread::spawn(|| (0..10).map(|_| Child::fork(|| true)).collect::<Vec<_>>());
        let mut locked = Vec::new();
        while !forking.is_finished() {
            let path = folder.path().join(locked.len().to_string());
            locked.push((lock(&path).unwrap(), path));
        }
        let children = forking.join().unwrap();
        for (kept, path) in locked {
            drop(kept);
            lock(&path).unwrap();
        }
        drop(children);
    }
}

#[test]
fn a_child_is_one_deeper_than_its_parent() {
    let parents = depth();
    assert!(Child::fork(|| depth() == parents + 1).was_right());
    assert_eq!(depth(), parents);
}

#[test]
fn a_child_finds_no_lock_taken_that_is_held_only_between_forks() {
    let (lock, has_ended) = (Mutex::new(()), AtomicBool::new(false));
    let hold = || {
        let _guard = lock.lock().unwrap();
        thread::sleep(Duration::from_millis(1));
    };
    let are_right = thread::scope(|scope| {
        scope.spawn(|| {
            while !has_ended.load(Ordering::Relaxed) {
                between_forks(hold);
            }
        });
        let are_right = (0..20).all(|_| Child::fork(|| lock.try_lock().is_ok()).was_right());
        has_ended.store(true, Ordering::Relaxed);
        are_right
    });
    assert!(are_right);
}
