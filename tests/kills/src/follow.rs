//! Follows a process's system calls with ptrace, which reveals its disk operations without changing
//! the process.
//!
//! ```text
//!   entry of a call --> Record::enter: save the old state     exit --> Record::leave: it is done
//! ```
//!
//! A call that changes files in an unsupported way is an error, so a record is either complete or
//! known to be incomplete. No privilege is needed, because the followed process is a child.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::libc::{self, c_long};
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use quorate_kit::{Result, Trouble};

use crate::record::Record;

/// A process's disk operation.
#[derive(Clone, Debug)]
pub enum Call {
    /// Write into an open file.
    Write {
        /// The file, by a path that stays valid if the file is renamed.
        file: PathBuf,
        /// The first byte.
        offset: u64,
        /// How many.
        bytes: u64,
    },
    /// Wait until a file or folder is on stable storage.
    Sync {
        /// As above.
        file: PathBuf,
    },
    /// Open a file that may be new, or emptied by that.
    Open {
        /// Its name.
        path: PathBuf,
        /// It is emptied.
        is_emptied: bool,
    },
    /// Make a folder.
    Make {
        /// Its name.
        path: PathBuf,
    },
    /// Give a file another name.
    Rename {
        /// The old name.
        from: PathBuf,
        /// The new name.
        to: PathBuf,
    },
    /// Remove a file.
    Remove {
        /// Its name.
        path: PathBuf,
    },
}

/// Numbers of a call, and its result if it has returned.
struct Registers {
    number: c_long,
    arguments: [u64; 4],
    result: i64,
}

#[cfg(target_arch = "x86_64")]
fn registers(thread: Pid) -> nix::Result<Registers> {
    let all = ptrace::getregs(thread)?;
    let arguments = [all.rdi, all.rsi, all.rdx, all.r10];
    Ok(Registers { number: all.orig_rax as c_long, arguments, result: all.rax as i64 })
}

#[cfg(target_arch = "aarch64")]
fn registers(thread: Pid) -> nix::Result<Registers> {
    let all = ptrace::getregs(thread)?.regs;
    let arguments = [all[0], all[1], all[2], all[3]];
    Ok(Registers { number: all[8] as c_long, arguments, result: all[0] as i64 })
}

/// Follows a child of this thread until it has ended. `attached` is called once every further
/// system call will be seen.
///
/// # Errors
///
/// If the child cannot be followed, or makes an unsupported call; then it is killed.
pub fn follow(child: Pid, record: &mut Record, attached: impl FnOnce()) -> Result<()> {
    let options =
        Options::PTRACE_O_TRACESYSGOOD | Options::PTRACE_O_TRACECLONE | Options::PTRACE_O_EXITKILL;
    let seized = ptrace::seize(child, options).and_then(|()| ptrace::interrupt(child));
    seized.map_err(Trouble::doing("following a process"))?;
    let (mut attached, mut entered) = (Some(attached), HashMap::new());
    let mut trouble = None;
    loop {
        let flags = WaitPidFlag::__WALL | WaitPidFlag::__WNOTHREAD;
        let stopped = waitpid(None, Some(flags)).map_err(Trouble::doing("following a process"))?;
        let (thread, signal) = match stopped {
            WaitStatus::Exited(thread, _) | WaitStatus::Signaled(thread, ..) => {
                if thread == child {
                    entered.into_values().for_each(|(_, when)| record.abandon(when));
                    return trouble.map_or(Ok(()), Err);
                }
                continue;
            }
            WaitStatus::PtraceSyscall(thread) => {
                let seen = see(thread, record, &mut entered);
                if record.is_over() || seen.is_err() {
                    let _ = kill(child, Signal::SIGKILL); // it may have ended by itself
                }
                trouble = trouble.or(seen.err());
                (thread, None)
            }
            WaitStatus::PtraceEvent(thread, ..) => (thread, None),
            WaitStatus::Stopped(thread, signal) => (thread, Some(signal)),
            WaitStatus::StillAlive | WaitStatus::Continued(_) => continue,
        };
        match ptrace::syscall(thread, signal) {
            Ok(()) | Err(Errno::ESRCH) => {} // killed meanwhile
            Err(error) => return Err(Trouble::new(format!("letting a process go on: {error}"))),
        }
        if let Some(attached) = attached.take() {
            attached();
        }
    }
}

/// A thread enters a call or leaves one.
fn see(thread: Pid, record: &mut Record, entered: &mut HashMap<Pid, (Call, u64)>) -> Result<()> {
    const ENTRY: u8 = 1;
    let (Ok(info), Ok(registers)) = (ptrace::syscall_info(thread), registers(thread)) else {
        return Ok(()); // killed meanwhile
    };
    if info.op == ENTRY {
        if let Some(call) = understand(thread, &registers, record.root())? {
            let when = record.enter(&call).map_err(Trouble::doing("entering a call"))?;
            entered.insert(thread, (call, when));
        }
    } else if let Some((call, when)) = entered.remove(&thread) {
        let left = record.leave(&call, when, registers.result >= 0);
        left.map_err(Trouble::doing("leaving a call"))?;
    }
    Ok(())
}

/// A system call's effect on the files below `root`, if it has any.
fn understand(thread: Pid, call: &Registers, root: &Path) -> Result<Option<Call>> {
    let [a, b, c, d] = call.arguments;
    let open_file = |number: u64| {
        let file = PathBuf::from(format!("/proc/{thread}/fd/{}", number as i32));
        fs::read_link(&file).is_ok_and(|path| path.starts_with(root)).then_some(file)
    };
    let path = |folder: u64, at: u64| {
        let path = full_path(thread, folder as i32, at).map_err(Trouble::doing("reading a name"));
        path.map(|path| path.starts_with(root).then_some(path))
    };
    let here = libc::AT_FDCWD as u64;
    let opened = |path: Option<PathBuf>, flags: u64| {
        let flags = flags as i32;
        let is_emptied = flags & libc::O_TRUNC != 0;
        path.filter(|_| flags & libc::O_CREAT != 0 || is_emptied)
            .map(|path| Call::Open { path, is_emptied })
    };
    let renamed = |from: Option<PathBuf>, to: Option<PathBuf>| {
        from.zip(to).map(|(from, to)| Call::Rename { from, to })
    };
    Ok(match call.number {
        libc::SYS_pwrite64 => open_file(a).map(|file| Call::Write { file, offset: d, bytes: c }),
        libc::SYS_fallocate if b == 0 => {
            open_file(a).map(|file| Call::Write { file, offset: c, bytes: d })
        }
        libc::SYS_fsync | libc::SYS_fdatasync => open_file(a).map(|file| Call::Sync { file }),
        libc::SYS_openat => opened(path(a, b)?, c),
        libc::SYS_mkdirat => path(a, b)?.map(|path| Call::Make { path }),
        libc::SYS_renameat | libc::SYS_renameat2 => renamed(path(a, b)?, path(c, d)?),
        libc::SYS_unlinkat => path(a, b)?.map(|path| Call::Remove { path }),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_open => opened(path(here, a)?, b),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_mkdir => path(here, a)?.map(|path| Call::Make { path }),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_rename => renamed(path(here, a)?, path(here, b)?),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_unlink => path(here, a)?.map(|path| Call::Remove { path }),
        number if UNKNOWN.contains(&number) && open_file(a).is_some() => {
            return Err(Trouble::new(format!("no record of system call {number} can be kept")));
        }
        _ => None,
    })
}

/// Calls that change the file they are given, or make it durable, in ways that the product does not
/// use.
const UNKNOWN: &[c_long] = &[
    libc::SYS_write,
    libc::SYS_writev,
    libc::SYS_pwritev,
    libc::SYS_pwritev2,
    libc::SYS_ftruncate,
    libc::SYS_fallocate,
    libc::SYS_sync_file_range,
    libc::SYS_syncfs,
    libc::SYS_sendfile,
];

/// The name at an address in a process's memory, from the root on.
fn full_path(thread: Pid, folder: i32, at: u64) -> io::Result<PathBuf> {
    let mut name = vec![0; libc::PATH_MAX as usize];
    let read = File::open(format!("/proc/{thread}/mem"))?.read_at(&mut name, at)?;
    let end = name[..read].iter().position(|byte| *byte == 0).unwrap_or(read);
    let name = PathBuf::from(String::from_utf8_lossy(&name[..end]).into_owned());
    if name.is_absolute() {
        return Ok(name);
    }
    let folder = if folder == libc::AT_FDCWD {
        format!("/proc/{thread}/cwd")
    } else {
        format!("/proc/{thread}/fd/{folder}")
    };
    Ok(fs::read_link(folder)?.join(name))
}
