"""Backups with eXtremeDB's arguments. Each is a full backup, so a restore needs only the newest.

A new backup replaces the file atomically, so a valid backup exists at every moment. A labelled
backup is also kept as ``FILE.LABEL``, until another backup gets the same label.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import threading
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import quote, unquote

from .. import _native
from .._errors import ParameterError, UsageError, WrongKeyError

#: The first bytes of a backup.
_MAGIC = b"QuorBak\n"


class Backup:
    """Types for ``Connection.createBackup``, and the ``Flags`` of a ``BackupInfo``."""

    MCO_BACKUP_TYPE_AUTO = 0
    MCO_BACKUP_TYPE_SNAPSHOT = 1
    MCO_BACKUP_TYPE_INCREMENTAL = 2
    MCO_BACKUP_FLAG_COMPRESSED = 1
    MCO_BACKUP_FLAG_ENCRYPTED = 2


@dataclass(frozen=True)
class BackupInfo:
    """A backup as ``listBackup`` describes it. ``File`` is its path. Fields that are 0 have no
    meaning."""

    Magic: str
    ProtocolVersion: int
    Type: int
    Flags: int
    BackupNo: int
    Timestamp: int
    Size: int
    Offset: int
    Crc: int
    TransNo: int
    MemPageSize: int
    DiskPageSize: int
    NPagesTotal: int
    DbName: str
    Label: str
    File: str


def create(
    save: Callable[[str], int],
    path: str | os.PathLike[str],
    label: str | None,
    type: int,
) -> int:
    """Lets ``save`` write a new file, moves it to ``path``, and returns its log index."""
    if type not in range(3):
        raise ParameterError(f"type must be one of the exdb.Backup types (0 to 2), not {type}")
    file = os.path.realpath(path)
    if os.path.lexists(file) and not _is_backup(file):
        raise _in_the_way(os.fspath(path), "file")
    if label and os.path.lexists(kept := labelled(file, label)) and not _is_backup(kept):
        raise _in_the_way(kept, "label")
    if label is None and not os.path.lexists(file):
        return save(file)
    folder, name = os.path.split(file)
    # A hidden name, so that ``listed`` does not mistake it for a labelled backup.
    unfinished = os.path.join(folder, f".{name}.{os.getpid()}-{threading.get_ident()}")
    index = save(unfinished)
    try:
        if label:
            _keep(unfinished, labelled(file, label))
        os.replace(unfinished, file)
    except BaseException:
        os.unlink(unfinished)
        raise
    _sync_names(folder)
    return index


def _sync_names(folder: str) -> None:
    """Syncs a folder's entries to disk, if its file system supports that."""
    opened = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(opened)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EROFS, errno.ENOTSUP):
            raise
    finally:
        os.close(opened)


def _in_the_way(file: str, argument: str) -> FileExistsError:
    message = f"refusing to overwrite a file that is not a backup. Choose another {argument}"
    return FileExistsError(errno.EEXIST, message, file)


def _is_backup(file: str) -> bool:
    if not os.path.isfile(file):
        return False
    with open(file, "rb") as opened:
        return opened.read(len(_MAGIC)) in (b"", _MAGIC)  # programs may have made the file before


def is_encrypted(file: str) -> bool:
    try:
        _native.backup_head(file)
    except WrongKeyError:
        return True
    return False


def labelled(file: str, label: str) -> str:
    """The path at which a labelled backup is kept."""
    return f"{file}.{quote(label, safe=' ')}"


def _keep(backup: str, name: str) -> None:
    """Gives a backup a second name, replacing any file of that name."""
    unfinished = f"{backup}-kept"
    try:
        try:
            os.link(backup, unfinished)
        except OSError:  # not every file system has hard links
            with open(backup, "rb") as old, open(unfinished, "xb", opener=_for_owner) as new:
                shutil.copyfileobj(old, new)
                new.flush()
                os.fsync(new.fileno())
        os.replace(unfinished, name)
    except BaseException:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(unfinished)
        raise


def _for_owner(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def listed(path: str | os.PathLike[str], key: object) -> list[BackupInfo]:
    """The backups that have this path or stand beside it with their labels, the oldest first."""
    file = os.path.realpath(path)
    folder, start = os.path.dirname(file), f"{os.path.basename(file)}."
    found: dict[int, tuple[str, str]] = {os.stat(file).st_ino: (file, "")}
    with os.scandir(folder) as entries:
        for entry in entries:
            if entry.name.startswith(start) and _is_backup(entry.path) and entry.stat().st_size:
                found[entry.inode()] = entry.path, unquote(entry.name[len(start) :])
    told = [_told(file, label, key) for file, label in found.values()]
    told.sort(key=lambda backup: (backup[0], backup[1].TransNo))
    return [
        BackupInfo(**{**vars(info), "BackupNo": number})
        for number, (_, info) in enumerate(told, start=1)
    ]


def _told(file: str, label: str, key: object) -> tuple[int, BackupInfo]:
    """The backup's modification time in ns, and its description."""
    about = os.stat(file)
    name, index, is_sealed = "", 0, is_encrypted(file)
    with contextlib.suppress(WrongKeyError):  # each label may have its own key
        name, _, index = _native.backup_head(file, key)
    info = BackupInfo(
        Magic=_MAGIC.decode().strip(),
        ProtocolVersion=2 if is_sealed else 1,
        Type=Backup.MCO_BACKUP_TYPE_SNAPSHOT,
        Flags=Backup.MCO_BACKUP_FLAG_ENCRYPTED if is_sealed else 0,
        BackupNo=0,
        Timestamp=int(about.st_mtime),
        Size=about.st_size,
        Offset=0,
        Crc=0,
        TransNo=index,
        MemPageSize=0,
        DiskPageSize=0,
        NPagesTotal=0,
        DbName=name,
        Label=label,
        File=file,
    )
    return about.st_mtime_ns, info


def refused(file: str, why: str) -> UsageError:
    """The error for a backup that an open database cannot take."""
    if not os.path.exists(file):
        return UsageError(f"not restored: {why}. Check the path and label: {file} does not exist")
    return UsageError(
        f"not restored: {why}. To restore into a new database, run `quorate snapshot restore "
        f"{file} --into FOLDER`, then call open_database(..., is_disk=True, disk_path=FOLDER)"
    )
