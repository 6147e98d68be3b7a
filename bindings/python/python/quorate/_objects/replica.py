"""One object on one node: the cached copy for reads, and the route of each change."""

from __future__ import annotations

import logging
from collections.abc import Callable
from time import monotonic
from typing import Any, NamedTuple

from .._errors import ForkedError, UsageError
from .._native import forked
from . import mailbox, runner, stored, values
from .classes import SharedClass
from .link import Link, attempts
from .parts import Part
from .runner import Call
from .snapshots import Budget
from .view import View

_log = logging.getLogger("quorate")


class Seen(NamedTuple):
    """The object at one index of the log."""

    log_index: int
    #: These two are the view's. A reading method finds them faster here.
    instance: Any
    budget: Budget
    view: View
    #: The stamp and the data of its record. A restored database can use a stamp again.
    content: tuple[int, bytes]


_BLANK = View({}, None, {}, None)
_UNSEEN = Seen(-1, None, _BLANK.budget, _BLANK, (-1, b""))


class Replica:
    """Threads share it without a lock: a ``Seen`` is replaced whole, and checked at each use."""

    def __init__(
        self,
        own_link: Callable[[], Link],
        path: str,
        class_name: str,
        shared: SharedClass | None,
        *,
        timeout: float,
        freshness: str | None,
    ) -> None:
        self.path, self.class_name, self.shared = path, class_name, shared
        self._own_link = own_link
        self._freshness = freshness
        self._connect()
        self._timeout = timeout
        self._pickles = shared is not None and shared.pickles

    def _connect(self) -> None:
        """At first, and after a fork. Other threads come here too until they see the new values."""
        link = self._own_link()
        self.seen = _UNSEEN
        self.position, self._link = link.position(self._freshness), link

    @property
    def link(self) -> Link:
        if self._link.depth != forked():
            self._connect()
        return self._link

    def _at(self, index: int | None) -> Seen:
        """The object at this ``position.index``, which is None if it was the parent process's."""
        return seen if (seen := self.seen).log_index == index else self.refresh(index)

    def current(self) -> Seen:
        try:
            index = self.position.index
        except ForkedError:
            index = None
        seen = self._at(index)
        if monotonic() >= seen.budget.due:
            seen.budget.spend()
            if not self._check(seen):
                seen = self.refresh(index)
        return seen

    def _check(self, seen: Seen, following: dict[str, Part] | None = None) -> bool:
        """Drops a copy that the program has changed. The call that did it is over."""
        if seen.view.is_intact(following):
            return True
        self.seen = _UNSEEN
        _log.warning(
            "a function such as heapq.heappop changed a value that was read from the shared "
            "object %r. The change was discarded. Make it in a method of the object instead",
            stored.name_of(self.path),
        )
        return False

    def read(
        self,
        index: int | None,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Any:
        """Runs a reading method, and refuses the changes that got past the frozen containers."""
        seen = self._at(index)
        if monotonic() < seen.budget.due:
            return seen.view.lender.lend(function(seen.instance, *args, **kwargs))
        seen.budget.spend()
        if not self._check(seen):
            seen = self.refresh(index)
        result = function(seen.instance, *args, **kwargs)
        if not seen.view.is_intact():
            self.seen = _UNSEEN
            raise UsageError(
                "nothing was changed: a @quorate.reads method modified its object through a "
                "function such as heapq.heappop. Do that in a method without @quorate.reads"
            )
        return seen.view.lender.lend(result)

    def refresh(self, index: int | None) -> Seen:
        """Asking for the index may have taken a round trip, so it is not asked for again."""
        link, seen, path = self.link, self.seen, self.path
        if index is None:
            index = self.position.index
        with link.read() as tx:
            rows = stored.table(tx)
            row = rows.get(path)
            if row is None:
                raise stored.missing(path)
            if (content := (row.stamp, row.data)) == seen.content:
                self.seen = seen = Seen(index, *seen[1:])
                return seen
            layout = link.runner.layout(rows, row, path, self.class_name, self._pickles)
            state, deleted = layout.attributes()
            shared = self.shared
            large = {n: layout.part(n) for n in layout.references if shared or n[:1] != "_"}
            template = link.runner.template(rows, path, shared, row.first) if shared else None
        self._check(seen, large)
        if template:
            template.complete(state, deleted)
        view = View(state, template, large, seen.view)
        self.seen = seen = Seen(index, view.instance, view.budget, view, content)
        return seen

    def record(self) -> stored.Record:
        with self.link.read() as tx:
            return stored.Record.read(stored.table(tx), self.path)[0]

    def change(
        self,
        action: str,
        member: str,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        *,
        is_own: bool = True,
    ) -> Any:
        """Runs a member in the order of the log: on the leader if that has the caller's version of
        the class, else here. A member that is not ``is_own`` runs on any node that has it."""
        link, shared = self.link, self.shared if is_own else None
        arguments = runner.NO_ARGUMENTS
        if args or kwargs:
            encoded = values.encode([list(args), kwargs], self._pickles)
            arguments = stored.bounded(encoded, "the arguments")
        version = shared.signature if shared else ""
        call = Call(self.path, self.class_name, version, action, member, arguments)
        answer = link.send(call.encode(), shared.run_limit if shared else self._timeout)
        if answer == runner.DECLINED:
            answer = self._here(call, shared) if shared else mailbox.ask(link, call, self._timeout)
        return runner.result_of(answer, self._pickles)

    def _here(self, call: Call, shared: SharedClass) -> bytes:
        for _ in attempts():
            with self.link.read() as tx:
                changes, answer = self.link.runner.prepare(tx, call, shared)
            if self.link.swap(changes):
                return answer
        raise AssertionError("the attempts end with an error")
