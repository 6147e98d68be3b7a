"""Makes the random system calls of a seed, and prints a line for each with its result.

The output must be the same with and without ``quorate sqlite run``.
So it has no times, process ids or inodes, and it names each descriptor by its role.
The program never judges a result: ``test_sqlite_run_calls.py`` compares two runs.

Usage: ``random_calls.py SEED``, in a directory with the directories ``data`` and ``out``.
Descriptors 5 and 6 must be the two ends of a pipe that no other process has.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import importlib
import mmap
import os
import random
import resource
import select
import signal
import socket
import sqlite3
import stat
import struct
import subprocess
import sys
import termios
import time
import traceback
import zlib
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from random_calls_noise import DATABASE, Noise, threads_that_connect

STEPS = 250
LIMIT = 60  # seconds, after which a child counts as hung
PAUSE = 0.02  # seconds, in which a thread that is not the program's could do harm
INHERITED_READER, INHERITED_WRITER = 5, 6
MOST_DESCRIPTORS = 40
#: The program's descriptors and those of plain SQLite together do not reach this number.
ABOVE_SQLITE = 100

PLACEHOLDER = (
    b"Quorate replicates this SQLite database.\n"
    b"This file only marks its path, and a copy of it is no backup.\n"
    b"Open it under `quorate sqlite run`, or copy it with `quorate sqlite export`.\n"
)
HEADER = b"SQLite format 3\0\x02\x00\x01\x01\x00\x40\x20\x20"
SIZES = [0, 1, 16, 100, 179, 180, 180, 180, 180, 181, 511, 512, 513, 4095, 4096, 4097]
DIRECTORIES = ["data/sub", "data/other", "out/sub"]
PATHS = ["data/a", "data/b.db", "data/c.db-journal", "data/sub/a", "out/a", "out/app.db"]
OPEN_FLAGS = "APPEND TRUNC EXCL NOFOLLOW NONBLOCK CLOEXEC DSYNC NOATIME PATH DIRECTORY".split()
SIGNALS = [
    signal.Signals[f"SIG{name}"] for name in "HUP INT TERM USR1 USR2 PIPE CHLD IO RTMIN".split()
]

#: A Python that was built for an old glibc lacks these, as it lacks ``os.memfd_create``.
MFD_ALLOW_SEALING, F_OFD_SETLK, F_ADD_SEALS = 2, 37, 1033

libc = ctypes.CDLL(None, use_errno=True)
libc.fopen.restype = ctypes.c_void_p


@dataclass(frozen=True)
class Descriptor:
    """One that the program owns. Its role is its kind and a serial number."""

    role: str
    kind: str
    number: int
    identity: object

    def __repr__(self) -> str:
        return self.role

    def __index__(self) -> int:
        return self.number

    def fileno(self) -> int:
        return self.number


class Program:
    """The state of one process. A forked child goes on with its copy."""

    def __init__(self, seed: int) -> None:
        self.choices = random.Random(seed)
        self.noise = Noise()
        self.owned: list[Descriptor] = []
        self.serial = 0
        self.parents: list[str] = []
        self.step = "start"
        self.has_inherited_pipe = True
        self.received: set[int] = set()
        self.limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]

    def run(self, count: int) -> None:
        for number in range(count):
            [step] = self.choices.choices(list(WEIGHTS), list(WEIGHTS.values()))
            self.step = f"{number} {step.__name__}"
            step(self)
            while len(self.owned) > MOST_DESCRIPTORS:
                close(self)
        self.step = "end"
        close_inherited_pipe(self)
        check_everything(self)
        wait_for_all(self)

    def say(self, text: str) -> None:
        os.write(1, f"{' > '.join([*self.parents, self.step])}: {text}\n".encode())

    def call(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Makes a call and prints it. Returns None if it fails."""
        result, failure = attempt(function, *arguments)
        self.say(f"{function.__name__}({show(arguments)}) = {failure or show(result)}")
        return result

    def create(self, kind: str, function: Callable[..., Any], *arguments: Any) -> list[Descriptor]:
        """Makes a call that gives the lowest free descriptors, and prints it."""
        result, failure = attempt(function, *arguments)
        numbers = [] if failure else [result] if isinstance(result, int) else list(result)
        made = [self.own(kind, number) for number in self.settle(numbers)]
        shown = failure or self.show_numbers(made)
        self.say(f"{function.__name__}({show(arguments)}) = {shown}")
        return made

    def settle(self, numbers: list[int]) -> list[int]:
        """Gives new descriptors the same numbers in both runs, though SQLite holds others."""
        if self.noise.may_hold_descriptors():
            return [move_above_sqlite(number) for number in numbers]
        return numbers

    def show_numbers(self, made: list[Descriptor]) -> str:
        return ", ".join(f"{each} at {each.number}" for each in made)

    def own(self, kind: str, number: int) -> Descriptor:
        self.serial += 1
        identity = attempt(identity_of, number)
        self.owned.append(Descriptor(f"{kind}{self.serial}", kind, number, identity))
        return self.owned[-1]

    def give_up(self, numbers: range) -> None:
        """Prepares for a call that closes or replaces these descriptors, whoever has them."""
        close_inherited_pipe(self)
        self.noise.give_up(numbers)
        self.owned = [each for each in self.owned if each.number not in numbers]

    def descriptor(self, *kinds: str) -> Descriptor:
        """One of these kinds, or of any kind. Recent ones are likelier."""
        while not (found := [each for each in self.owned if not kinds or each.kind in kinds]):
            open_file(self)
            open_special(self)
        return self.choices.choice(found[-self.choices.choice([1, 3, len(found)]) :])

    def path(self) -> str:
        return self.choices.choice(PATHS)

    def size(self) -> int:
        return self.choices.choice(SIZES)

    def contents(self) -> bytes:
        """Never the whole text of a placeholder, because such a file is a placeholder."""
        pieces = [PLACEHOLDER[:41], PLACEHOLDER[:179], PLACEHOLDER[41:179], b"", b"\0" * 200]
        size = self.size()
        return self.choices.choice(pieces).ljust(size, self.choices.choice([b"x", b"y"]))[:size]

    def some_number(self) -> int:
        """Low, or where a library might keep its descriptors out of the way."""
        starts = [3, 3, 768, 768, 784, self.limit * 3 // 4, self.limit - 16]
        return self.choices.choice(starts) + self.choices.choice([0, self.choices.randrange(17)])

    def in_child(self, work: Callable[[], object]) -> None:
        self.say(f"the child ended with {status_of(fork(work))}")


def main() -> None:
    program = Program(int(sys.argv[1]))
    signal.alarm(4 * LIMIT)
    program.run(STEPS)


# Ordinary files.


def open_file(program: Program) -> None:
    choices = program.choices
    names = [choices.choice(["RDONLY", "WRONLY", "RDWR", "RDWR"])]
    names += ["CREAT"] * (choices.random() < 0.6)
    names += choices.sample(OPEN_FLAGS, choices.choice([0, 0, 1, 2]))
    path = program.path()
    if choices.random() < 0.05:
        names, path = ["RDWR", "TMPFILE"], choices.choice(["data", "out"])
    program.create("file", choices.choice([open_path, open_at]), path, "|".join(names))


def write_file(program: Program) -> None:
    for file in program.create("file", open_path, program.path(), "RDWR|CREAT|TRUNC"):
        program.call(os.pwrite, file, program.contents(), 0)


def write_file_with_header(program: Program) -> None:
    """No other step writes to this path, so its size is never that of a database."""
    path = program.choices.choice(["data/header", "out/header"])
    contents = HEADER.ljust(program.choices.choice([24, 100, 180, 511, 513, 4095]), b"\0")
    program.call(use_stream, path, "w+", contents)
    program.call(os.stat, path)
    program.create("file", open_path, path, "RDONLY")


def open_stream(program: Program) -> None:
    mode = program.choices.choice(["r", "r+", "w", "w+", "a", "a+", "re", "wx"])
    program.call(use_stream, program.path(), mode, program.contents())


def use_descriptor(program: Program) -> None:
    file, size, offset = program.descriptor(), program.size(), program.size()
    calls: list[tuple[Any, ...]] = [
        (os.read, file, size),
        (os.read, file, program.choices.randrange(5000)),
        (os.pread, file, size, program.choices.choice([0, offset])),
        (os.write, file, program.contents()),
        (os.pwrite, file, program.contents(), program.choices.choice([0, offset])),
        (os.lseek, file, program.choices.choice([0, offset]), program.choices.randrange(3)),
        (os.fstat, file),
        (os.ftruncate, file, size),
        (os.set_inheritable, file, program.choices.random() < 0.5),
        (read_mapped, file),
    ]
    if file.kind in ("file", "memfd"):  # all eventfds and epolls of a machine share one inode
        calls.append((os.fchmod, file, program.choices.choice([0o600, 0o640, 0o755])))
        calls.append((set_time, file, program.choices.randrange(2**60)))
    program.call(*program.choices.choice(calls))


def use_path(program: Program) -> None:
    path, other = program.path(), program.path()
    calls: list[tuple[Any, ...]] = [
        (os.stat, path),
        (os.lstat, path),
        (os.access, path, os.R_OK | os.W_OK),
        (os.truncate, path, program.size()),
        (os.chmod, path, program.choices.choice([0o600, 0o644])),
        (os.rename, path, other),
        (os.link, path, other),
        (os.symlink, f"../{other}", path),
        (os.unlink, path),
    ]
    program.call(*program.choices.choice(calls))


def use_directory(program: Program) -> None:
    path, other = program.choices.sample(DIRECTORIES, 2)
    calls: list[tuple[Any, ...]] = [(os.mkdir, path), (os.mkdir, path), (os.rmdir, path)]
    calls += [(os.rename, path, other), (os.unlink, path), (names_in, "data")]
    program.call(*program.choices.choice(calls))


def lock(program: Program) -> None:
    file = program.descriptor("file")
    way = program.choices.choice(["flock", "lockf", "F_SETLK", "F_OFD_SETLK"])
    program.call(set_lock, file, way, program.choices.choice(["write", "write", "read", "none"]))
    for use in program.choices.choices([use_descriptor, use_path, use_database], k=2):
        use(program)
    program.call(os.fstat, file)
    program.in_child(lambda: program.call(locks_on, file))


# Descriptors.


def open_special(program: Program) -> None:
    kind = program.choices.choice(["pipe", "socket", "eventfd", "epoll", "memfd"])
    if kind == "pipe":
        program.create(kind, os.pipe2, os.O_NONBLOCK)
    elif kind == "socket":
        program.create(kind, socket_pair)
    elif kind == "eventfd":
        program.create(kind, libc.eventfd, program.choices.randrange(3), os.O_NONBLOCK)
    elif kind == "epoll":
        program.create(kind, libc.epoll_create1, 0)
    else:
        name = program.choices.choice([b"own", b"quorate", b"app.db"])
        for file in program.create(kind, libc.memfd_create, name, MFD_ALLOW_SEALING):
            contents = program.choices.choice([program.contents(), HEADER.ljust(4096, b"\0")])
            program.call(os.pwrite, file, contents, 0)
            seals = program.choices.choice([0, 15, program.choices.randrange(16)])
            program.call(fcntl.fcntl, file, F_ADD_SEALS, seals)


def watch(program: Program) -> None:
    program.call(add_and_count_ready, program.descriptor("epoll"), program.descriptor())


def duplicate(program: Program) -> None:
    file = program.descriptor()
    command = program.choices.choice([fcntl.F_DUPFD, fcntl.F_DUPFD_CLOEXEC])
    calls: list[tuple[Any, ...]] = [
        (os.dup, file),
        (fcntl.fcntl, file, command, program.choices.randrange(ABOVE_SQLITE)),
        (duplicate_high, file, command, program.choices.choice([768, program.limit * 3 // 4])),
    ]
    program.create(file.kind, *program.choices.choice(calls))


def duplicate_onto(program: Program) -> None:
    file, first = program.descriptor(), program.some_number()
    for number in range(first, first + program.choices.choice([1, 1, 4, 16])):
        if number != file.number:
            program.give_up(range(number, number + 1))
            if program.call(os.dup2, file, number, program.choices.random() < 0.5) is not None:
                program.own(file.kind, number)


def close(program: Program) -> None:
    if program.owned:
        program.call(os.close, program.owned.pop(program.choices.randrange(len(program.owned))))


def close_some(program: Program) -> None:
    first = program.some_number()
    end = first + program.choices.choice([1, 3, 30])
    program.give_up(range(first, end))
    program.call(os.closerange, first, end)


def close_all(program: Program) -> None:
    """As a daemon does, which then opens its logs and its database."""
    program.give_up(range(3, program.limit))
    program.call(program.choices.choice([close_range, close_from, close_each]), program.limit)
    program.noise.note_that_all_is_closed()
    for number in range(program.choices.choice([0, 4, 40, 40])):
        program.create("file", open_path, f"out/log{number}", "RDWR|CREAT|APPEND")
    # A library may remember one of these numbers from before, and act when it is closed.
    for _ in range(len(program.owned) // 2):
        close(program)
    for step in program.choices.choices([close, write_file, open_special, duplicate_onto], k=4):
        step(program)
    if program.choices.random() < 0.7:
        program.call(program.noise.write)
    check_everything(program)


def close_inherited_pipe(program: Program) -> None:
    """The reader sees the end of the file only if no other process has kept the writer."""
    if program.has_inherited_pipe:
        program.has_inherited_pipe = False
        program.call(os.close, INHERITED_WRITER)
        program.call(events_of, INHERITED_READER, 0 if program.parents else LIMIT)
        program.call(os.close, INHERITED_READER)


def check_everything(program: Program) -> None:
    time.sleep(PAUSE)
    for file in program.owned:
        program.call(state_of, file)
    files = [file for file in program.owned if file.kind == "file"]
    program.in_child(lambda: [program.call(locks_on, file) for file in files])
    check_signals(program)


# Children.


def fork_and_go_on(program: Program) -> None:
    seed, count = program.choices.getrandbits(64), program.choices.choice([0, 5, 20])

    def go_on() -> None:
        program.parents.append(program.step)
        program.step = "start"
        program.choices.seed(seed)
        program.noise.enter_child()
        if program.choices.random() < 0.4:
            close_all(program)
        program.run(count)

    if len(program.parents) < 2:
        program.in_child(go_on)


def fork_among_threads(program: Program) -> None:
    """Each child loads a shared library, for which it needs the locks of the dynamic loader."""
    children = []
    with threads_that_connect(program.choices.choice([DATABASE, ":memory:"])):
        for _ in range(20):
            children.append(fork(lambda: importlib.import_module("_lsprof")))
            time.sleep(0.001)
    program.say(f"the children ended with {sorted({status_of(child) for child in children})}")


def spawn(program: Program) -> None:
    """The child prints the descriptors or the signal settings that it has inherited."""
    commands = [["ls", "-m", "-w0", "/proc/self/fd"], ["grep", "^Sig[BI]", "/proc/self/status"]]
    command = program.choices.choice(commands)
    way = program.choices.choice(["posix_spawn", "subprocess", "exec"])
    program.say(f"{way} of {command[0]}")
    if way == "posix_spawn":
        program.say(f"it ended with {status_of(os.posix_spawnp(command[0], command, os.environ))}")
    elif way == "subprocess":
        ended = subprocess.run(command, close_fds=program.choices.random() < 0.5, timeout=LIMIT)
        program.say(f"it ended with {ended.returncode}")
    else:
        program.in_child(lambda: os.execvp(command[0], command))


def wait_for_all(program: Program) -> None:
    """Every step waits for its own children, so none is left."""
    program.call(os.waitpid, -1, os.WNOHANG)


# Signals.


def set_handler(program: Program) -> None:
    number = program.choices.choice(SIGNALS)
    handlers: dict[str, Any] = {"handle": lambda number, _: program.received.add(number)}
    if number != signal.SIGCHLD:  # the kernel would discard the statuses of children
        handlers["ignore"] = signal.SIG_IGN
    if number != signal.SIGPIPE:  # a write to a closed pipe would end the program
        handlers["default"] = signal.SIG_DFL
    name = program.choices.choice(list(handlers))
    signal.signal(number, handlers[name])
    program.say(f"{name} {number.name}")


def set_mask(program: Program) -> None:
    numbers = program.choices.sample(SIGNALS, 3)
    how = program.choices.choice([signal.SIG_BLOCK, signal.SIG_UNBLOCK])
    for number in numbers:
        while is_fatal(number) and signal.sigtimedwait([number], 0):
            program.say(f"took {number.name}")
    program.call(signal.pthread_sigmask, how, numbers)


def send_signal(program: Program) -> None:
    """The kernel gives a blocked signal to any other thread that does not block it."""
    number = program.choices.choice(SIGNALS)
    if is_fatal(number) or program.choices.random() < 0.5:
        program.call(signal.pthread_sigmask, signal.SIG_BLOCK, [number])
    program.say(f"send {number.name}")
    os.kill(os.getpid(), number)
    time.sleep(PAUSE / 4)
    check_signals(program)


def check_signals(program: Program) -> None:
    program.call(signal.pthread_sigmask, signal.SIG_BLOCK, [])
    program.call(signal.sigpending)
    program.call(dispositions)
    program.say(f"received {show(program.received)}")
    program.received.clear()


def use_database(program: Program) -> None:
    program.say(program.noise.make(program.choices))


WEIGHTS: dict[Callable[[Program], None], float] = {
    open_file: 10,
    write_file: 8,
    write_file_with_header: 2,
    open_stream: 3,
    use_descriptor: 25,
    use_path: 12,
    use_directory: 4,
    lock: 5,
    open_special: 6,
    watch: 1,
    duplicate: 4,
    duplicate_onto: 2,
    close: 8,
    close_some: 1,
    close_all: 0.7,
    close_inherited_pipe: 1,
    check_everything: 1.5,
    fork_and_go_on: 1.5,
    fork_among_threads: 0.4,
    spawn: 1.5,
    wait_for_all: 1,
    set_handler: 3,
    set_mask: 2,
    send_signal: 3,
    use_database: 14,
}


# The calls that Python lacks, or whose results need to be made comparable.


def attempt(function: Callable[..., Any], *arguments: Any) -> tuple[Any, str | None]:
    """The result, or the name of the error."""
    try:
        return function(*arguments), None
    except OSError as error:
        return None, errno.errorcode[error.errno or 0]
    except (ValueError, sqlite3.Error) as error:
        return None, repr(error)


def show(value: object) -> str:
    if isinstance(value, os.stat_result):
        size = None if stat.S_ISDIR(value.st_mode) else value.st_size
        return f"{stat.filemode(value.st_mode)} with {value.st_nlink} links and size {size}"
    if isinstance(value, bytes):
        return f"<{len(value)} bytes {value[:8]!r} {zlib.crc32(value):08x}>"
    if isinstance(value, tuple):
        return ", ".join(show(each) for each in value)
    return repr(sorted(map(int, value)) if isinstance(value, set) else value)


def checked(result: int | None) -> int:
    """Raises the error of a function of the C library."""
    if result is None or result == -1:
        raise OSError(ctypes.get_errno(), "a call failed")
    return result


def flags_of(names: str) -> int:
    flags = 0
    for name in names.split("|"):
        flags |= getattr(os, f"O_{name}")
    return flags


def open_path(path: str, flags: str) -> int:
    """Unlike ``os.open``, it does not add ``O_CLOEXEC``."""
    return checked(libc.open(path.encode(), flags_of(flags), 0o644))


def open_at(path: str, flags: str) -> int:
    directory = os.open(os.path.dirname(path) or ".", os.O_RDONLY)
    try:
        return os.open(os.path.basename(path), flags_of(flags), 0o600, dir_fd=directory)
    finally:
        os.close(directory)


def use_stream(path: str, mode: str, contents: bytes) -> tuple[int, bytes, int]:
    stream = ctypes.c_void_p(checked(libc.fopen(path.encode(), mode.encode())))
    one, room = ctypes.c_size_t(1), ctypes.create_string_buffer(9000)
    written = libc.fwrite(contents, one, ctypes.c_size_t(len(contents)), stream)
    libc.rewind(stream)
    count = libc.fread(room, one, ctypes.c_size_t(len(room)), stream)
    return written, room.raw[:count], libc.fclose(stream)


def read_mapped(file: Descriptor) -> bytes:
    with mmap.mmap(file.number, 0, prot=mmap.PROT_READ) as mapped:
        return mapped[:]


def set_time(file: Descriptor, time_ns: int) -> int:
    os.utime(file.number, ns=(time_ns, time_ns))
    return os.fstat(file.number).st_mtime_ns


def names_in(path: str) -> list[str]:
    return sorted(name for name in os.listdir(path) if not is_database(f"{path}/{name}"))


def is_database(path: str) -> bool:
    return path in (DATABASE, f"{DATABASE}-journal")


def socket_pair() -> list[int]:
    return [end.detach() for end in socket.socketpair(type=socket.SOCK_STREAM | os.O_NONBLOCK)]


def add_and_count_ready(epoll: Descriptor, file: Descriptor) -> tuple[int, int]:
    event = struct.pack("I12x", select.EPOLLIN)
    added = libc.epoll_ctl(epoll.number, 1, file.number, event)  # 1 is EPOLL_CTL_ADD
    return added, libc.epoll_wait(epoll.number, ctypes.create_string_buffer(16 * 64), 64, 0)


def events_of(number: int, seconds: float) -> list[int]:
    poll = select.poll()
    poll.register(number)
    return [events for _, events in poll.poll(1000 * seconds)]


def move_above_sqlite(number: int) -> int:
    command = fcntl.F_DUPFD if os.get_inheritable(number) else fcntl.F_DUPFD_CLOEXEC
    moved = fcntl.fcntl(number, command, ABOVE_SQLITE)
    os.close(number)
    return moved


def duplicate_high(file: Descriptor, command: int, least: int) -> int:
    """A library's descriptors must be somewhere, so the exact number up there is not compared."""
    number = fcntl.fcntl(file, command, least)
    assert number >= least, (number, least)
    return move_above_sqlite(number)


def close_range(limit: int) -> None:
    os.closerange(3, limit)


def close_from(limit: int) -> None:
    if hasattr(libc, "closefrom"):  # since glibc 2.34
        libc.closefrom(3)
    else:
        close_range(limit)


def close_each(limit: int) -> None:
    for number in range(3, limit):
        libc.close(number)


def lock_request(kind: int) -> bytes:
    """A ``struct flock`` for the whole file."""
    return struct.pack("hhqqi4x", kind, os.SEEK_SET, 0, 0, 0)


def set_lock(file: Descriptor, way: str, kind: str) -> None:
    if way == "flock":
        operation = {"write": fcntl.LOCK_EX, "read": fcntl.LOCK_SH, "none": fcntl.LOCK_UN}[kind]
        fcntl.flock(file, operation | fcntl.LOCK_NB)
    elif way == "lockf":
        os.lockf(file.number, os.F_ULOCK if kind == "none" else os.F_TLOCK, 0)
    else:
        request = {"write": fcntl.F_WRLCK, "read": fcntl.F_RDLCK, "none": fcntl.F_UNLCK}[kind]
        fcntl.fcntl(file, fcntl.F_SETLK if way == "F_SETLK" else F_OFD_SETLK, lock_request(request))


def locks_on(file: Descriptor) -> str:
    """As another process sees them, so only a child may call this."""
    with open(f"/proc/self/fd/{file.number}", "rb", buffering=0) as again:
        found = fcntl.fcntl(again, fcntl.F_GETLK, lock_request(fcntl.F_WRLCK))
        names = {fcntl.F_WRLCK: "write", fcntl.F_RDLCK: "read", fcntl.F_UNLCK: "no"}
        refusal = attempt(fcntl.flock, again, fcntl.LOCK_EX | fcntl.LOCK_NB)[1]
    return f"{names[struct.unpack_from('h', found)[0]]} record lock, flock {refusal or 'free'}"


def identity_of(number: int) -> tuple[int, int]:
    status = os.fstat(number)
    return status.st_dev, status.st_ino


def state_of(file: Descriptor) -> tuple[object, ...]:
    """All that can be seen of a descriptor without changing it."""
    os.fstat(file.number)
    if attempt(identity_of, file.number) != file.identity:
        return ("replaced",)
    flags = fcntl.fcntl(file, fcntl.F_GETFD), fcntl.fcntl(file, fcntl.F_GETFL)
    if file.kind in ("file", "memfd"):
        offset = attempt(os.lseek, file, 0, os.SEEK_CUR)
        return flags, os.fstat(file.number), offset, attempt(os.pread, file, 1 << 20, 0)
    if file.kind in ("pipe", "socket"):
        waiting = struct.unpack("i", fcntl.ioctl(file, termios.FIONREAD, bytes(4)))
        return flags, waiting, events_of(file.number, 0)
    with open(f"/proc/self/fdinfo/{file.number}") as lines:
        facts = [line.split() for line in lines]
    counts = [fact[1] for fact in facts if fact[0] == "eventfd-count:"]
    watched = sum(fact[0] == "tfd:" for fact in facts)
    return flags, os.readlink(f"/proc/self/fd/{file.number}"), counts, watched


def is_fatal(number: signal.Signals) -> bool:
    return signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler)


def dispositions() -> dict[str, str]:
    """The kernel's view, which has also the handlers that Python did not set."""
    of_glibc = 0b11 << 31  # it takes signals 32 and 33 once a process has threads
    with open("/proc/self/status") as lines:
        facts = [line.split() for line in lines if line.startswith(("SigIgn", "SigCgt"))]
    return {name: hex(int(bits, 16) & ~of_glibc) for name, bits in facts}


def fork(work: Callable[[], object]) -> int:
    if child := os.fork():
        return child
    try:
        signal.alarm(2 * LIMIT)  # so that it ends even if its parent is killed
        work()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
        os._exit(1)


def status_of(child: int) -> str:
    began = time.monotonic()
    while not (ended := os.waitpid(child, os.WNOHANG))[0]:
        if (waited := time.monotonic() - began) > LIMIT:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
            return "a hang"
        time.sleep(min(0.001 + waited / 10, 0.05))
    return f"status {os.waitstatus_to_exitcode(ended[1])}"


if __name__ == "__main__":
    main()
