"""Where the processes of one user find each other: sockets in a private folder.

The folder is ``quorate`` in ``$XDG_RUNTIME_DIR`` or in ``/run/user/ID``, else one in ``/tmp`` or
``/dev/shm``, or at last in the user's home. Not every process of a user has the same environment,
so all of these are searched. A folder that belongs to another user, or is open to others, is
ignored.

The process that owns a database's name holds a lock beside the socket, because the socket file
remains after its process is killed.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import pwd
import re
import socket
import stat
import struct
from collections.abc import Iterator

from ._errors import ClosedError, OpenError

#: The longest socket address, bytes, without the final zero byte.
_PATH_MAX = 107

#: Names that are file names as they are. Others are hashed.
_PLAIN_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,39}")

#: The number of possible user ids.
_IDS = 2**32 - 1


class _Unusable(OSError):
    """A folder that is not for this user alone."""


class _Folder:
    """A private folder of this user, held open so that a rename does not affect it."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.number = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        found = os.fstat(self.number)
        if found.st_uid != os.getuid():
            self.close()
            raise _Unusable(f"the folder {path} belongs to user {found.st_uid}")
        if stat.S_IMODE(found.st_mode) & 0o077:
            self.close()
            mode = stat.S_IMODE(found.st_mode)
            raise _Unusable(f"the folder {path} has mode {mode:04o}, not 0700")

    def address(self, file: str) -> str:
        """The address of a socket in the folder, even if the path is too long for one."""
        path = os.path.join(self.path, file)
        is_short = len(os.fsencode(path)) <= _PATH_MAX
        return path if is_short else f"/proc/self/fd/{self.number}/{file}"

    def lock(self, file: str, *, make: bool) -> int | None:
        """Locks a file until the descriptor is closed; None if another process holds it."""
        flags = os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC | (os.O_CREAT if make else 0)
        while True:
            lock = os.open(file, flags, 0o600, dir_fd=self.number)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                # The last owner may have removed the file meanwhile; then the lock is void.
                if os.fstat(lock).st_nlink:
                    return lock
            except BaseException as error:
                os.close(lock)
                if isinstance(error, BlockingIOError):
                    return None
                raise
            os.close(lock)

    def answers(self, file: str) -> bool:
        """True if a process listens on the socket."""
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as peer:
            try:
                peer.connect(self.address(file))
            except OSError:
                return False
        return True

    def is_taken(self, file: str) -> bool:
        """True if another process has this name."""
        try:
            lock = self.lock(f"{file}.lock", make=False)
        except FileNotFoundError:
            return self.answers(file)
        if lock is not None:
            os.close(lock)
        return lock is None

    def remove(self, file: str) -> None:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(file, dir_fd=self.number)

    def close(self) -> None:
        os.close(self.number)


class Place:
    """A database's name, taken by this process. ``listener`` is bound there, to listen later."""

    def __init__(self, name: str) -> None:
        refuse_shared_id(OpenError)
        self._file = _file(name)
        taken = OpenError(f"another process has {name!r} open; use it with exdb.connect({name!r})")
        with contextlib.ExitStack() as undo:
            self._folder = _folder_to_use(name)
            undo.callback(self._folder.close)
            lock = self._folder.lock(f"{self._file}.lock", make=True)
            if lock is None:
                raise taken
            undo.callback(os.close, lock)
            undo.push(
                lambda failed, *_: self._folder.remove(f"{self._file}.lock") if failed else None
            )
            # A process with another environment has another folder. A cleanup program may also
            # remove the lock file, so a socket that answers counts as taken, too.
            others = (folder for folder in _folders() if folder.path != self._folder.path)
            if any(one.is_taken(self._file) for one in others) or self._folder.answers(self._file):
                raise taken
            if _is_shared_by_older_release(name):
                raise OpenError(f"{name!r} is open in a process with an older release of quorate")
            self.listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
            undo.callback(self.listener.close)
            self._folder.remove(self._file)
            self.listener.bind(self._folder.address(self._file))
            self._held = undo.pop_all()

    def leave(self) -> None:
        """Releases the name. The listener must have stopped."""
        self._folder.remove(self._file)
        self._folder.remove(f"{self._file}.lock")
        self.forget()

    def forget(self) -> None:
        """Closes a forked child's descriptors; the parent keeps the name."""
        self._held.close()


def connected(name: str) -> socket.socket:
    """A socket to the process that has this database open."""
    refuse_shared_id(ClosedError)
    cause: OSError | None = None
    for folder in _folders():
        peer = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            peer.connect(folder.address(_file(name)))
            if not is_mine(peer):
                raise _Unusable("it belongs to another user")
            return peer
        except OSError as error:
            peer.close()
            if not isinstance(error, FileNotFoundError | ConnectionRefusedError):
                cause = cause or error
    if _is_shared_by_older_release(name):
        raise ClosedError(
            f"the process that has {name!r} open uses an older release of quorate; use the same "
            "one in both"
        )
    why = f": {cause}" if cause else ""
    raise ClosedError(
        f"{name!r} is not open in this process, and no other one shares it{why}"
    ) from cause


def is_mine(peer: socket.socket) -> bool:
    """True if the other end is a process of this user."""
    credentials = peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
    return bool(struct.unpack("3i", credentials)[1] == os.getuid())


def refuse_shared_id(error: type[Exception]) -> None:
    """In a user namespace all unmapped users appear as one user, usually ``nobody``. A process that
    runs as that user cannot distinguish them from its own user."""
    user, unknown = os.getuid(), _read("/proc/sys/kernel/overflowuid") or "65534"
    if user == int(unknown) and not _knows_all(_read("/proc/self/uid_map")):
        raise error(
            f"is_shm: this process is user {user} of a user namespace, and so are all users that "
            "the namespace does not map: they could not be kept out; run it as another user"
        )


def _knows_all(uid_map: str) -> bool:
    """Each line has a first id inside, the first one outside, and how many follow."""
    return sum(int(line.split()[2]) for line in uid_map.splitlines()) >= _IDS


def _read(path: str) -> str:
    try:
        with open(path) as file:
            return file.read()
    except OSError:
        return ""


def _file(name: str) -> str:
    if _PLAIN_NAME.fullmatch(name) and not name.endswith(".lock"):
        return name
    return "~" + hashlib.sha256(name.encode("utf-8", "surrogatepass")).hexdigest()[:32]


def _paths() -> list[str]:
    user = os.getuid()
    # A program that became another user by `sudo` may still have the first one's environment.
    own = (os.environ.get("XDG_RUNTIME_DIR", ""), f"/run/user/{user}")
    paths = [os.path.join(folder, "quorate") for folder in own if _is_owned(folder, user)]
    # A container may have only the second one to write to.
    paths += [f"/tmp/quorate-{user}", f"/dev/shm/quorate-{user}"]
    with contextlib.suppress(KeyError):  # a container may have users without a name
        paths.append(os.path.join(pwd.getpwuid(user).pw_dir, ".quorate"))
    return list(dict.fromkeys(paths))


def _is_owned(folder: str, user: int) -> bool:
    try:
        return os.path.isabs(folder) and os.stat(folder).st_uid == user
    except (OSError, ValueError):
        return False


def _is_shared_by_older_release(name: str) -> bool:
    """Older releases used abstract sockets, which have no folder."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as peer:
        try:
            peer.connect(f"\0quorate/{os.getuid()}/{name}")
        except (OSError, ValueError):  # also if the name is too long for one
            return False
        return is_mine(peer)


def _folder_to_use(name: str) -> _Folder:
    """The first folder that this user can have alone, created if it is missing."""
    causes = []
    for path in _paths():
        try:
            with contextlib.suppress(FileExistsError):
                os.mkdir(path, 0o700)
            return _Folder(path)
        except OSError as error:
            causes.append(str(error))
    raise OpenError(
        f"{name!r} cannot be shared, as there is no folder for this user alone: "
        f"{'; '.join(causes)}; mend one of them, or set XDG_RUNTIME_DIR to a folder of yours"
    )


def _folders() -> Iterator[_Folder]:
    """Yields each usable folder that exists, open until the next step."""
    for path in _paths():
        try:
            folder = _Folder(path)
        except OSError:
            continue
        with contextlib.closing(folder):
            yield folder
