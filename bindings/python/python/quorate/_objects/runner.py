"""Runs a method on an object's stored attributes. The leader's procedure is here too.

A request is lines of bytes; encoded values contain no line feed. Its first line names its kind:
``call`` has the fields of ``Call``, and ``swap`` has three lines for each ``Swap``. The answer to a
call is a value behind one byte: ``=`` for a result, ``&`` for a result in which the parts of the
object are marked, and ``!`` for an exception.
"""

from __future__ import annotations

import logging
from base64 import b64decode, b64encode
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from functools import partial
from typing import Any, NamedTuple

from .._errors import EncodingError, Error, UsageError
from .._native import Table, Transaction
from . import classes, exceptions, origins, results, stored, values
from .caches import NO_RESULT, Change
from .classes import SharedClass
from .layout import Layout
from .origins import Fit
from .parts import Shelf
from .pending import own_dict
from .stored import Record, Swap, Writes
from .template import Template

PROCEDURE = "quorate.object"

#: Answers. The node lacks the class or has another version; a swap met another change.
DECLINED, DONE = b"?", b"+"

NO_ARGUMENTS = b"[[],{}]"

#: The first line of a call that takes marks. The first release sends ``call``, and ignores it.
_MARKED_CALL = "call with marks"

_log = logging.getLogger("quorate")


#: No ``threading.local``: all greenlets would share one that was made before monkey patching.
in_method = ContextVar[Sequence[bool]]("in_method", default=())


class Call(NamedTuple):
    """One use of an object."""

    path: str
    class_name: str
    #: The signature of the caller's class. Empty if it has none: then any version may answer.
    version: str
    #: ``call``, or ``get``, ``set`` or ``del`` of an attribute.
    action: str
    member: str
    #: The encoded pair of positional and named arguments.
    arguments: bytes
    takes_marks: bool = True

    def encode(self) -> bytes:
        return "\n".join((_MARKED_CALL, *self[:5], "")).encode() + self.arguments

    @staticmethod
    def decode(request: bytes) -> Call:
        kind, path, class_name, version, action, member, arguments = request.split(b"\n")
        texts = path.decode(), class_name.decode(), version.decode(), action.decode()
        return Call(*texts, member.decode(), arguments, kind.decode() == _MARKED_CALL)


def path_of(request: bytes) -> str | None:
    """The object that a call uses; None for a swap."""
    return None if request.startswith(b"swap") else Call.decode(request).path


def encode_swaps(swaps: Sequence[Swap]) -> bytes:
    lines = [b"swap"]
    for path, expected, data in swaps:
        lines += [path.encode(), b"%d" % expected, b"-" if data is None else b64encode(data)]
    return b"\n".join(lines)


def _decode_swaps(request: bytes) -> list[Swap]:
    lines = request.decode().split("\n")
    return [
        Swap(path, int(expected), None if data == "-" else b64decode(data))
        for path, expected, data in zip(lines[1::3], lines[2::3], lines[3::3], strict=True)
    ]


class _Choice(NamedTuple):
    """The class of an object. It holds while ``premises`` stay the same."""

    premises: tuple[Any, ...]
    #: The stamp of the object's ``Record``.
    stamp: int
    shared: SharedClass | None
    fit: Fit


class Runner:
    """The classes and templates of one database.

    The database's procedures refer to it, so it must not refer to the database: a cycle would keep
    a forgotten node running.
    """

    def __init__(self) -> None:
        #: By path: the class that this database's ``share`` or ``shared`` used last.
        self.classes: dict[str, SharedClass] = {}
        #: By path and class, with the object's first stamp.
        self.templates: dict[tuple[str, SharedClass], tuple[int, Template]] = {}
        self._choices: dict[str, _Choice] = {}
        self._shelves: dict[tuple[str, bool], Shelf] = {}
        self._shelves_max = 0
        #: Says whether all nodes can read an object in parts. The ``Link`` knows.
        self.may_divide: Callable[[], bool] = lambda: False

    def layout(self, rows: Table, row: Any, path: str, class_name: str, pickles: bool) -> Layout:
        if (shelf := self._shelves.get((path, pickles))) is None:
            # Another node may have deleted objects. Looking at each doubling keeps this cheap.
            if len(self._shelves) >= self._shelves_max:
                self._shelves = {k: one for k, one in self._shelves.copy().items() if k[0] in rows}
                self._shelves_max = 2 * len(self._shelves)
            shelf = self._shelves[path, pickles] = Shelf(path, pickles)
        return Layout(rows, row, class_name, shelf, self.may_divide)

    def class_for(self, rows: Table, path: str, record: Record) -> tuple[SharedClass | None, Fit]:
        """The object's own class, if this program has it."""
        used = self.classes.get(path)
        others = [one for one in classes.named(record.class_name) if one is not used]
        return origins.choose([*others, used] if used else others, record, _names_of(rows, path))

    def forget(self, path: str) -> None:
        self._choices.pop(path, None)
        for pickles in False, True:
            self._shelves.pop((path, pickles), None)
        if shared := self.classes.pop(path, None):
            self.templates.pop((path, shared), None)

    def _choice(self, rows: Table, row: Any, call: Call) -> _Choice:
        path = call.path
        premises = row.first, self.classes.get(path), classes.named(call.class_name)
        known = self._choices.get(path)
        if known and known.premises == premises:
            # A later `share` on another node can make a doubtful class fit better, or worse.
            if known.fit >= Fit.SAME_FILE or known.stamp == rows[stored.class_path(path)].stamp:
                return known
        record, stamp = Record.read(rows, path)
        choice = self._choices[path] = _Choice(premises, stamp, *self.class_for(rows, path, record))
        return choice

    def willing(self, rows: Table, row: Any, call: Call) -> SharedClass | None:
        """This node's class, if the caller would accept it. ``row`` is the object's record."""
        try:
            _, _, shared, fit = self._choice(rows, row, call)
        except Error as error:  # a node that is sure of the class runs the call
            _log.debug("no class was chosen for %r: %r", stored.name_of(call.path), error)
            return None
        if shared is None or shared.name != call.class_name:
            return None
        if call.version in (shared.signature, shared.code):
            return shared
        if call.version:  # equal code from another module may use other globals
            is_same = fit >= Fit.SAME_FILE and call.version.startswith(shared.version)
            return shared if is_same else None
        if call.action == "call":
            is_known = call.member in shared.writing or call.member in shared.reading
        else:
            is_known = call.action != "get" or call.member in shared.properties
        return shared if is_known else None

    def template(self, rows: Table, path: str, shared: SharedClass, created: int) -> Template:
        known = self.templates.get((path, shared))
        if known is None or known[0] != created:
            known = self.templates[path, shared] = created, _template(rows, path, shared)
        return known[1]

    def run(self, rows: Table, row: Any, call: Call, shared: SharedClass) -> tuple[Writes, bytes]:
        """Writes nothing. Returns the records that change, and the answer. ``row`` is the object's
        record, or None."""
        path, pickles = call.path, shared.pickles
        if row is None:
            return {}, _raised(stored.missing(path), False)
        outer = in_method.set(running := [True])
        try:
            is_first = True
            while True:
                layout = self.layout(rows, row, path, shared.name, pickles)
                state, deleted = layout.attributes()
                template = self.template(rows, path, shared, row.first)
                change = Change(template, layout, partial(_answer, template, call=call))
                try:
                    return change.make(state, deleted)
                except UsageError:
                    # A reader may have made that change. The second run has values that are new.
                    if not (layout.is_spoiled and is_first):
                        raise
                is_first = False
        except Exception as error:
            return {}, _raised(error, pickles)
        finally:
            running.clear()  # a task or thread that the method started has a copy of the context
            in_method.reset(outer)

    def prepare(self, tx: Transaction, call: Call, shared: SharedClass) -> tuple[list[Swap], bytes]:
        """As ``run``, on a node that does not lead. The swap is needed also without a change: the
        answer is right only if the object was up to date."""
        rows = stored.table(tx)
        row = rows.get(call.path)
        changed, answer = self.run(rows, row, call, shared)
        return stored.swaps_for(rows, changed or {call.path: b""}), answer

    def serve(self, tx: Transaction, request: bytes) -> bytes:
        """The procedure."""
        if request.startswith(b"swap"):
            return DONE if stored.swap(tx, _decode_swaps(request)) else DECLINED
        call = Call.decode(request)
        rows = stored.table(tx)
        row = rows.get(call.path)
        if row is None:
            return _raised(stored.missing(call.path), False)
        shared = self.willing(rows, row, call)
        if shared is None:
            return DECLINED
        if not self.template(rows, call.path, shared, row.first).is_whole:
            return DECLINED  # the caller's `__init__` may have worked
        changed, answer = self.run(rows, row, call, shared)
        if changed:
            tx.update(row, stamp=row.stamp + 1, data=changed.pop(call.path))
        if changed:
            stored.swap(tx, stored.swaps_for(rows, changed))
        return answer


def _names_of(rows: Table, path: str) -> origins.Names:
    def names() -> list[str]:
        class_name = Record.read(rows, path)[0].class_name
        return list(stored.attributes(rows[path].data, path, class_name, False)[0])

    return names


def _template(rows: Table, path: str, shared: SharedClass) -> Template:
    record = Record.read(rows, path)[0]
    if not origins.fit(shared, record, _names_of(rows, path)):  # the name has a new object
        raise stored.other_origin(path, record, shared)
    by_version = record.arguments
    # This version's own arguments first, then the newest that its `__init__` takes.
    problem = None
    for version in sorted(reversed(by_version), key=lambda version: version != shared.code):
        try:
            return Template(shared, by_version[version].encode("utf-8", "surrogatepass"))
        except Exception as error:
            problem = error
    _log.warning(
        "%s.__init__ failed with the stored arguments of the shared object %r (%r), so new and "
        "local attributes are missing in this process. Call db.share() with arguments that "
        "__init__ accepts",
        shared.name,
        stored.name_of(path),
        problem,
    )
    return Template(shared, None)


def _answer(template: Template, instance: Any, call: Call) -> bytes:
    shared = template.shared
    is_bare = call.arguments == NO_ARGUMENTS
    args, kwargs = ([], {}) if is_bare else values.decode(call.arguments, shared.pickles)
    class_data = shared.class_data()
    try:
        result = _use(instance, call, args, kwargs)
    finally:
        shared.refuse_changes(class_data)
    sign = b"="
    if type(result) not in values.IMMUTABLE:
        own = template.attributes(instance)
        kept = [item for name, item in own.items() if template.local.get(name, own) is not item]
        parts = results.parts_of(kept, pickles=shared.pickles)
        if result is own_dict(instance):
            parts[id(own)] = result = own
        if call.takes_marks:
            sign, result = b"&", results.marked(result, parts | class_data.parts)
    return sign + stored.bounded(values.encode(result, shared.pickles), "the result")


def _use(instance: Any, call: Call, args: list[Any], kwargs: dict[str, Any]) -> Any:
    if call.action == "call":
        result = getattr(instance, call.member)(*args, **kwargs)
        return list(result) if call.member == "__iter__" else result
    if call.action == "get":
        return getattr(instance, call.member)
    if call.action == "set":
        return setattr(instance, call.member, args[0])
    return delattr(instance, call.member)


def _raised(error: Exception, pickles: bool) -> bytes:
    return b"!" + values.encode(exceptions.pack(error, pickles), pickles)


def result_of(answer: bytes, pickles: bool) -> Any:
    """Returns or raises as the method did."""
    if answer == NO_RESULT:
        return None
    try:
        value = values.decode(answer[1:], pickles)
    except EncodingError as error:
        error.add_note("the call completed, but its result cannot be read")
        raise
    if answer[0] == ord("!"):
        raise exceptions.unpack(value)
    return results.unmarked(value) if answer[0] == ord("&") else value
