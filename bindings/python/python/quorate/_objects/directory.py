"""The shared objects of one database: creating, finding and removing them.

The directory holds the database's ``Link``, and makes a new one in a forked worker.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from typing import Any

from .._errors import ClosedError, Error, NoObjectError, ParameterError
from .._native import Bell, Database, Table, forked
from . import classes, mailbox, origins, stored, values
from .classes import SharedClass
from .link import Link, attempts
from .proxy import SharedObject, proxy
from .replica import Replica
from .stored import Record, Swap
from .template import Template

#: The default of ``Database.shared``'s ``timeout``.
TIMEOUT = 10.0

_log = logging.getLogger("quorate")


class Directory:
    """``database`` is passed to each call, since a reference to it would be a cycle."""

    def __init__(self, link: Link, attach: Callable[[], Database] | None = None) -> None:
        """``attach`` opens the database in a forked child."""
        #: It may still be the parent's.
        self.link = link
        self._attach = attach
        self._server: mailbox.Server | None = None
        self._locks: dict[int, threading.Lock] = {}

    def _lock(self) -> threading.Lock:
        """One for each process, because the parent may have held its own during the fork."""
        return self._locks.setdefault(forked(), threading.Lock())

    def own_link(self) -> Link:
        """Attaches a forked child, if it can. Otherwise the link raises ``ForkedError``."""
        if self._attach and self.link.depth != forked():
            with self._lock():
                if self.link.depth != forked():
                    self.link, self._server = self.link.for_child(self._attach()), None
        return self.link

    def _serving_link(self) -> Link:
        """As ``own_link``, and answers for the programs that lack this one's classes."""
        link = self.own_link()
        if link.runner.classes and link.depth == forked():
            with self._lock():
                server = self._server = self._server or mailbox.Server(link)
            server.bell.ring()  # a request may be waiting for a new class
        return link

    def share(
        self, database: object, name: str, kind: object, args: Any, kwargs: dict[str, Any]
    ) -> SharedObject:
        path, shared = stored.path_of(name), classes.described(kind)
        arguments = values.encode([list(args), kwargs], shared.pickles)
        template = Template(shared, arguments)
        self.own_link().allow_for(shared.run_limit)
        for _ in attempts():
            with self.link.read() as tx:  # the swap checks what was read
                record, swaps, is_needed = self._plan(stored.table(tx), path, template, arguments)
            try:
                if swaps:
                    self.link.swap(swaps)
                    continue
            except Error as error:  # a guest, or a node without a quorum, can still read
                if is_needed:
                    raise
                _log.debug("could not update the record of the shared object %r: %r", name, error)
            return self._proxy(database, path, record, shared, TIMEOUT, None)
        raise AssertionError("the attempts end with an error")

    def _plan(
        self, rows: Table, path: str, template: Template, arguments: bytes
    ) -> tuple[Record, list[Swap], bool]:
        """The object's record, the changes for this class, and whether it cannot do without."""
        shared, child = template.shared, stored.class_path(path)
        row = rows.get(path)
        layout = self.link.runner.layout(rows, row, path, shared.name, shared.pickles)
        state, deleted = layout.attributes()
        if row is not None:
            record, record_stamp = Record.read(rows, path)
            if not origins.may_share(shared, record, state.keys):
                raise stored.other_origin(path, record, shared)
            created, swaps = row.first, []
        else:
            record, created, record_stamp = Record(shared.name, [], [], {}), 0, 0
            swaps = stored.without_parts(rows, path)  # version 0.1.0 deletes an object without them
        newer = record.including(shared, arguments)
        first = newer.arguments[shared.code].encode("utf-8", "surrogatepass")
        had = len(state)
        if first != arguments and not template.names <= {*state, *deleted}:
            # The first release stored no private attributes, but took them from these arguments.
            with suppress(Exception):  # `__init__` may fail with them on this node
                Template(shared, first).complete(state, deleted)
        template.complete(state, deleted)
        # New attributes are stored now, since `__init__` may give each node other values.
        if not created or had != len(state):
            instance = template.instance(shared.kind, template.working(state))
            writes = layout.writes(*template.to_store(instance, state, deleted), template)
            swaps += stored.swaps_for(rows, writes)
        if newer != record:
            swaps.append(Swap(child, record_stamp, newer.encode()))
        if not swaps and first == arguments:  # else the stored ones decide, as on the other nodes
            self.link.runner.templates[path, shared] = created, template
        return newer, swaps, shared.code not in record.arguments

    def find(
        self, database: object, name: str, timeout: float, freshness: str | None
    ) -> SharedObject:
        path = stored.path_of(name)
        if not 0 <= timeout <= 3600:
            raise ParameterError(f"timeout must be between 0 and 3600 seconds, not {timeout}")
        if freshness not in (None, "local", "current", "linearizable"):
            raise ParameterError(
                f'freshness must be "local", "current" or "linearizable", not {freshness!r}'
            )
        record, shared = self._await(path, timeout)
        return self._proxy(database, path, record, shared, timeout or TIMEOUT, freshness)

    def _await(self, path: str, timeout: float) -> tuple[Record, SharedClass | None]:
        end, is_last = time.monotonic() + timeout, False
        link, bell, creations = self.own_link(), Bell(), None
        while True:
            if creations:
                creations.ring_at_next(bell)
            try:
                with link.read(linearizable=is_last) as tx:
                    rows = stored.table(tx)
                    record = Record.read(rows, path)[0]
                    return record, link.runner.class_for(rows, path, record)[0]
            except NoObjectError:
                if is_last:
                    raise
            if time.monotonic() >= end:
                is_last = True  # this node may only lag
            elif creations:
                bell.wait(end - time.monotonic())
            else:
                creations = link.watch(["insert"])

    def remove(self, name: str) -> None:
        path = stored.path_of(name)
        for _ in attempts():
            with self.own_link().read(linearizable=True) as tx:
                rows = stored.table(tx)
                swaps = [Swap(stored.class_path(path), Record.read(rows, path)[1], None)]
                swaps += Swap(path, rows[path].stamp, None), *stored.without_parts(rows, path)
            if self.link.swap(swaps):
                return self.link.runner.forget(path)

    def _proxy(
        self,
        database: object,
        path: str,
        record: Record,
        shared: SharedClass | None,
        timeout: float,
        freshness: str | None,
    ) -> SharedObject:
        if shared:
            self.link.runner.classes[path] = shared
        run_limit = shared.run_limit if shared else record.run_limit
        self.link.allow_for(run_limit)
        if run_limit > classes.RUN_LIMIT:  # a node with the class needs time for the method too
            timeout += run_limit
        replica = Replica(
            self._serving_link,
            path,
            record.class_name,
            shared,
            timeout=timeout,
            freshness=freshness,
        )
        return proxy(replica, record, database)

    def close(self) -> None:
        """Closes the database, and keeps the mailbox's thread out of it meanwhile."""
        link, server = self.link, self._server
        if link.depth == forked():
            with server.lock if server else nullcontext():
                link.native.close()
            self._server = None  # its subscription would keep the memory
        elif not self._attach:
            link.native.close()  # raises
        self._attach = self._attach and _closed


def _closed() -> Database:
    raise ClosedError("the database is closed; open it again")
