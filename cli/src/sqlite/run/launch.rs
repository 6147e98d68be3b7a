//! Starts the companion so that the program cannot tell: it has no child to wait for, and no other
//! process keeps its descriptors open.
//!
//! A go-between starts the companion and ends, which leaves an orphan. But process 1 of a container
//! would inherit that orphan. There the go-between stays, as a child without a signal for its end,
//! and `wait` does not see such a child.
#![allow(unsafe_code)] // only `clone` makes such a child, and descriptors are passed by number

use std::collections::BTreeMap;
use std::ffi::{CString, OsString, c_char};
use std::fs::{self, File};
use std::os::fd::{AsRawFd as _, FromRawFd as _, OwnedFd, RawFd};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::process::{self, Command};
use std::{env, io, iter, ptr};

use nix::errno::Errno;
use nix::libc;
use nix::sched::{CloneFlags, clone};
use nix::sys::prctl::get_child_subreaper;
use nix::sys::wait::{WaitStatus, waitpid};
use rustix::io::fcntl_dupfd_cloexec;

/// The companion has these descriptors, and no others. It shares only standard error.
const NUMBERS: [RawFd; 5] = [0, 1, 3, 4, 5];

/// Those that [`start`] passes on.
const PASSED: [RawFd; 3] = [3, 4, 5];

/// The first number that the companion does not get.
const SPARE: RawFd = 6;

const STACK_BYTES: usize = 256 << 10;

/// All that the go-between needs, since it may not allocate: another thread may hold the lock.
struct Plan {
    words: Vec<*mut c_char>,
    variables: Vec<*mut c_char>,
    /// One for each of [`NUMBERS`].
    sources: Vec<OwnedFd>,
    others: Vec<RawFd>,
    stays: bool,
}

/// Starts the program with the arguments and the environment of `command`.
pub(super) fn start(command: &Command, passed: [OwnedFd; 3]) -> io::Result<()> {
    let words = iter::once(command.get_program()).chain(command.get_args());
    let words: Vec<CString> =
        words.map(|it| CString::new(it.as_bytes())).collect::<Result<_, _>>()?;
    let variables = variables_of(command)?;
    let nothing = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
    let sources = [nothing()?, nothing()?].into_iter().chain(passed);
    // From higher numbers, so that none is overwritten before its turn.
    let sources = sources.map(|it| fcntl_dupfd_cloexec(it, SPARE)).collect::<Result<_, _>>()?;
    let plan = Plan {
        words: pointers(&words),
        variables: pointers(&variables),
        sources,
        others: open_numbers()?,
        stays: process::id() == 1 || get_child_subreaper() == Ok(true),
    };
    let mut stack = vec![0; STACK_BYTES];
    // SAFETY: the child has its own copy of the memory, and calls only what is safe after a fork.
    let mut fork = |signal| unsafe {
        clone(Box::new(|| go_between(&plan)), &mut stack, CloneFlags::empty(), signal)
    };
    if plan.stays {
        // An emulator may know only the usual signal.
        return Ok(fork(None).or_else(|_| fork(Some(libc::SIGCHLD))).map(drop)?);
    }
    let child = fork(Some(libc::SIGCHLD))?;
    loop {
        match waitpid(child, None) {
            Err(Errno::EINTR) => {}
            Ok(WaitStatus::Exited(_, code @ 1..)) => {
                return Err(io::Error::from_raw_os_error(code));
            }
            _ => return Ok(()), // with SIGCHLD ignored, the status is lost
        }
    }
}

/// In the companion, the descriptors that were passed to [`start`]. Call it once, at its start.
pub(super) fn passed() -> Option<[OwnedFd; 3]> {
    // SAFETY: the call touches no memory.
    let is_open = |number: &RawFd| unsafe { libc::fcntl(*number, libc::F_GETFD) } >= 0;
    // SAFETY: the process has inherited them, and nothing else in it knows of them.
    let own = |number| unsafe { OwnedFd::from_raw_fd(number) };
    PASSED.iter().all(is_open).then(|| PASSED.map(own))
}

fn go_between(plan: &Plan) -> ! {
    let Plan { words, variables, sources, others, stays } = plan;
    // SAFETY: the lists end with null, and this process never uses a descriptor's owner again.
    unsafe {
        libc::setpgid(0, 0); // or Ctrl-C would end the companion before the program
        for (source, number) in iter::zip(sources, NUMBERS) {
            libc::dup2(source.as_raw_fd(), number);
        }
        for number in others {
            libc::close(*number);
        }
        let mut companion = 0;
        let code = libc::posix_spawnp(
            &raw mut companion,
            words[0],
            ptr::null(),
            ptr::null(),
            words.as_ptr(),
            variables.as_ptr(),
        );
        if code == 0 && *stays {
            for number in 0..SPARE {
                libc::close(number);
            }
            while libc::waitpid(companion, ptr::null_mut(), 0) < 0 && Errno::last() == Errno::EINTR
            {
            }
        }
        libc::_exit(code)
    }
}

fn variables_of(command: &Command) -> io::Result<Vec<CString>> {
    let mut all: BTreeMap<OsString, OsString> = env::vars_os().collect();
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => all.insert(name.into(), value.into()),
            None => all.remove(name),
        };
    }
    let joined = all.into_iter().map(|(name, value)| [name, value].join("=".as_ref()).into_vec());
    Ok(joined.map(CString::new).collect::<Result<_, _>>()?)
}

fn pointers(texts: &[CString]) -> Vec<*mut c_char> {
    texts.iter().map(|text| text.as_ptr().cast_mut()).chain([ptr::null_mut()]).collect()
}

fn open_numbers() -> io::Result<Vec<RawFd>> {
    let entries = fs::read_dir("/proc/self/fd")?.flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(numbers.filter(|number| *number >= SPARE).collect())
}
