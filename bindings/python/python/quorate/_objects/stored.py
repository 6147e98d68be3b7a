"""The records of shared objects. This is a stored format: keys may be added, and none may change.

They are records of the class ``ZkShared``, which comes with the tree. They are no znodes, because
all writes to the tree conflict with each other: a slow method would hold up locks and sessions.

``object/NAME`` holds the public attributes, beside ``_class``, ``_deleted`` and a dict of the
private attributes. ``class/NAME`` holds a ``Record``. ``stamp`` counts a record's changes from the
random number ``first`` on, so a record that is created again has other stamps.

In a large object, ``_parts`` has a ``Reference`` for each large attribute, and the attribute's own
place holds null. The part is the record ``part/DIGEST/ID`` and those below it. Each change of a
part changes ``object/NAME`` too, so its stamp stands for all of them.
"""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Iterable, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote, unquote

from .._errors import EncodingError, NoObjectError, ParameterError, UnknownNameError, UsageError
from .._native import Table, Transaction
from . import aliases, values
from .classes import RUN_LIMIT, Marks, Origin, SharedClass

#: Of an object's attributes, a call's arguments, and its result.
BYTES_MAX = 4 << 20

_NAME_MAX = 255

#: The arguments of so many versions of a class are kept.
_VERSIONS_MAX = 8
_ORIGINS_MAX = 32

#: The key of the private attributes. The first release drops keys that begin with ``_``. It writes
#: this one back as an attribute that it does not know, and refuses to assign an unprintable name.
_PRIVATE = "\tprivate"
#: The key of their ``aliases``, among them.
_ALIASES = "\taliases"
#: Follows the name in ``_class`` if there are parts. Version 0.1.0 then refuses the object as one
#: of another class, and shows this text.
_IN_PARTS = "\t(stored in parts, which needs Quorate 0.2.0)"

#: The new data of records by key. None deletes one.
Writes = dict[str, bytes | None]


class Reference(NamedTuple):
    """Names one content of a part."""

    id: str
    #: Empty for a bundle, which gets another id when it changes.
    version: str
    size: int


def table(tx: Transaction) -> Table:
    try:
        return tx.table("ZkShared")
    except UnknownNameError:
        raise UsageError(
            "the database cannot hold shared objects. Open it with coordination=True on every node"
        ) from None


def class_path(path: str) -> str:
    return "class" + path.removeprefix("object")


def folder_of(path: str) -> str:
    """The key above an object's parts. A long name would take more room than a page."""
    return f"part/{hashlib.blake2b(path.encode(), digest_size=12).hexdigest()}"


def below(rows: Table, key: str) -> Iterable[Any]:
    found: Iterable[Any] = rows[f"{key}/" : f"{key}0"]
    return found


def part(rows: Table, key: str) -> bytes:
    if (row := rows.get(key)) is None:
        raise damaged(key)
    return bytes(row.data)


def damaged(key: str) -> EncodingError:
    return EncodingError(
        f"nothing was changed: the record {key!r} of a shared object, or one below it, is missing "
        "or damaged. Restore a backup (loses later commits), or delete the object with "
        "db.unshare() (loses its data)"
    )


def path_of(name: str) -> str:
    if not isinstance(name, str):
        raise TypeError(f"the name of a shared object must be a str, not {type(name).__name__}")
    if not 0 < len(name) <= _NAME_MAX:
        raise ParameterError(
            f"the name of a shared object must have 1 to {_NAME_MAX} characters: {name!r:.80}"
        )
    return f"object/{quote(name, safe='', errors='surrogatepass')}"


def name_of(path: str) -> str:
    return unquote(path.rpartition("/")[2], errors="surrogatepass")


def missing(path: str) -> NoObjectError:
    return NoObjectError(
        f"there is no shared object {name_of(path)!r}. Create it with db.share() on any node"
    )


def bounded(data: bytes, part: str) -> bytes:
    if len(data) > BYTES_MAX:
        raise EncodingError(
            f"nothing was changed: {part} would take {len(data)} bytes, and the limit is "
            f"{BYTES_MAX}. Keep large data in tables"
        )
    return data


def attributes(
    data: bytes, path: str, class_name: str, pickles: bool
) -> tuple[dict[str, Any], list[str], dict[str, Reference]]:
    """Decodes an object's record: its attributes, the names that methods have deleted, and the
    attributes that are in parts."""
    state = values.decode(data, pickles)
    found = state.pop("_class", None) if isinstance(state, dict) else None
    references = {}
    if isinstance(found, str) and found.endswith(_IN_PARTS):
        found = found.removesuffix(_IN_PARTS)
        try:
            references = {name: Reference(*rest[:3]) for name, *rest in state.pop("_parts")}
        except (KeyError, TypeError, ValueError) as error:
            raise damaged(path) from error
    if found != class_name:
        raise other_class(path, found, class_name)
    deleted = state.pop("_deleted", [])
    state.update(state.pop(_PRIVATE, ()))
    aliases.join(state, state.pop(_ALIASES, ()))
    return state, deleted, references


def encode(
    state: dict[str, Any],
    deleted: list[str],
    shared: SharedClass,
    references: dict[str, Reference] | None = None,
) -> bytes:
    """The inverse of ``attributes``."""
    record = {n: item for n, item in state.items() if n[:1] != "_" and n not in shared.cached}
    if len(record) < len(state):
        private = {name: item for name, item in state.items() if name not in record}
        if found := aliases.find(record, private):
            private[_ALIASES] = found
        record[_PRIVATE] = private
    if deleted:
        record["_deleted"] = deleted
    record["_class"] = shared.name
    if references:
        record["_class"] += _IN_PARTS
        record["_parts"] = [[name, *reference] for name, reference in references.items()]
    return bounded(values.encode(record, shared.pickles), "the attributes")


def other_class(path: str, found: object, wanted: str) -> UsageError:
    return UsageError(
        f"nothing was changed: the shared object {name_of(path)!r} is of class {found!r}, not "
        f"{wanted!r}. If you renamed the class, pass its old name to @quorate.shared(name=...)"
    )


def other_origin(path: str, record: Record, shared: SharedClass) -> UsageError:
    own = record.origins[-1] if record.origins else f"another {record.class_name}"
    return UsageError(
        f"nothing was changed: the shared object {name_of(path)!r} is of class {own}, not "
        f"{shared.origin}. If they are the same class, mark it with "
        f"@quorate.shared(name={shared.name!r})"
    )


class Record(NamedTuple):
    """The facts about an object's class that nodes without the class need."""

    class_name: str
    methods: list[str]
    properties: list[str]
    #: The encoded arguments of ``__init__`` by version of the class, oldest first.
    arguments: dict[str, str]
    # The first release lacks the other fields, and drops them when it adds a version.
    #: The classes that have shared the object, oldest first.
    origins: tuple[Origin, ...] = ()
    #: These two are of the class that has shared the object last.
    marks: Marks = Marks(None, [])
    run_limit: float = RUN_LIMIT

    @staticmethod
    def read(rows: Table, path: str) -> tuple[Record, int]:
        """Also its stamp."""
        row = rows.get(class_path(path))
        if row is None:
            raise missing(path)
        try:
            found = values.decode(row.data)
            record = Record(**{field: found[field] for field in Record._fields if field in found})
            origins = tuple(Origin(*one) for one in record.origins)
            return record._replace(origins=origins, marks=Marks(*record.marks)), row.stamp
        except (KeyError, TypeError) as error:
            raise EncodingError(f"the record {row.key!r} is not a valid shared object") from error

    def including(self, shared: SharedClass, arguments: bytes) -> Record:
        """The record with one more version. Older programs may still run, so no method goes."""
        newer = self._replace(marks=shared.marks(), run_limit=float(shared.run_limit))
        if shared.origin not in self.origins:
            newer = newer._replace(origins=(*self.origins[1 - _ORIGINS_MAX :], shared.origin))
        if shared.code in self.arguments:
            return newer
        kept = list(self.arguments.items())[1 - _VERSIONS_MAX :]
        return newer._replace(
            methods=sorted({*self.methods, *shared.reading, *shared.writing}),
            properties=sorted({*self.properties, *shared.properties}),
            arguments=dict([*kept, (shared.code, arguments.decode("utf-8", "surrogatepass"))]),
        )

    def encode(self) -> bytes:
        plain = {"origins": [list(one) for one in self.origins], "marks": list(self.marks)}
        return bounded(values.encode({**self._asdict(), **plain}), "the arguments of __init__")


class Swap(NamedTuple):
    """A change of a record that holds only if no other change came first."""

    path: str
    #: The record's stamp, or 0 if it must not exist.
    expected: int
    #: None deletes the record, and empty data leaves it as it is.
    data: bytes | None


def swaps_for(rows: Table, writes: Writes) -> list[Swap]:
    """The swaps that make these writes if the records stay as they are now."""
    swaps = [Swap(key, getattr(rows.get(key), "stamp", 0), data) for key, data in writes.items()]
    return [one for one in swaps if one.expected or one.data is not None]


def without_parts(rows: Table, path: str) -> list[Swap]:
    return [Swap(row.key, row.stamp, None) for row in below(rows, folder_of(path))]


def swap(tx: Transaction, swaps: Sequence[Swap]) -> bool:
    """Makes all changes or none."""
    rows = table(tx)
    found = [rows.get(one.path) for one in swaps]
    if [0 if row is None else row.stamp for row in found] != [one.expected for one in swaps]:
        return False
    for row, (path, expected, data) in zip(found, swaps, strict=True):
        if data is None:
            tx.delete(row)
        elif data and row is None:
            first = 1 + secrets.randbits(62)
            rows.insert(key=path, first=first, stamp=first, data=data)
        elif data:
            tx.update(row, stamp=expected + 1, data=data)
    return True
