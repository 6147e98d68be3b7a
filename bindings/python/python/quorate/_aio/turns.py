"""Lets the statements of one event loop take turns if they keep conflicting with each other.

Of 32 tasks that claim the first job of a queue, 31 lose. The leader's lines cost two runs for each
change, because only a run shows it what a statement reads. Here a statement waits before it runs.

- A *contest* watches the statements of one form, from the first conflict of one of them.
- A statement that loses twice takes the most similar recent winner for its rival.
- The values that the two share define a *line*: the queue's name, say, but not the consumer's.
- That is a guess, so a line has a *width*: losses narrow it, and commits widen it.

A line only delays: every commit is still certified, and a line that stands still is opened.
"""

from __future__ import annotations

import asyncio
import re
from collections import OrderedDict, deque
from functools import lru_cache
from itertools import compress, islice
from operator import eq
from typing import Any

from .jobs import Job, Sql

#: A line that no statement has left for so many seconds is opened.
_STANDSTILL = 1.0

#: How many commits widen a line by one. At a width of one, the try mostly costs a conflict.
_COMMITS_TO_WIDEN = 4
_COMMITS_TO_WIDEN_FROM_ONE = 32

#: A contest ends after so many commits without a conflict. It remembers as many winners.
_WINNERS = 256

#: How many different choices of values the lines of a contest have. Each costs a look-up.
_MASKS_MAX = 8

#: Longer statements are not searched for literals.
_TEXT_MAX = 2000

_LITERAL = re.compile(r"((?:'[^']*')+|\b\d[\d.]*)")

#: A statement's literals, and the hashes of its parameters.
Values = tuple[object, ...]
#: Which of the values count.
Mask = tuple[bool, ...]


def _split(text: str) -> tuple[str, Values]:
    """A statement's form and its literals: an application may write its values into the text."""
    return _split_short(text) if len(text) <= _TEXT_MAX else (text, ())


@lru_cache(maxsize=256)
def _split_short(text: str) -> tuple[str, Values]:
    parts = _LITERAL.split(text)
    return "?".join(parts[::2]), tuple(parts[1::2])


class Turns:
    """The contests of one database in one event loop. Only that loop's thread uses it."""

    def __init__(self) -> None:
        self.contests: dict[str, _Contest] = {}

    def enter(self, job: Job[Any]) -> Place | None:
        """Before a job's first start. None unless it belongs to a contest."""
        if not isinstance(job, Sql):
            return None
        form, literals = _split(job.text)
        contest = self.contests.get(form)
        return Place(contest, job, literals) if contest else None

    def retry(self, job: Job[Any], place: Place | None) -> Place | None:
        """After a start that did not finish the job."""
        if place is not None:
            place.retry()
        elif isinstance(job, Sql) and job.statement.losses() > 0:
            form, literals = _split(job.text)
            if form not in self.contests:
                self.contests[form] = _Contest(form)
            place = Place(self.contests[form], job, literals)
        return place

    def leave(self, place: Place) -> None:
        """At the end of a job, whatever its outcome."""
        contest = place.contest
        contest.places.remove(place)
        place.move_to(None)
        is_over = not contest.places or contest.commits - contest.last_loss > _WINNERS
        if is_over and self.contests.get(contest.form) is contest:
            del self.contests[contest.form]


class Place:
    """One statement in a contest."""

    def __init__(self, contest: _Contest, job: Sql, literals: Values) -> None:
        self.contest = contest
        self.values: Values = (*literals, *job.statement.hashes())
        self.losses = job.statement.losses()
        #: The contest's count of commits when this statement last began to run.
        self.began = contest.commits
        #: What the task must await before the next start.
        self.turn: asyncio.Future[None] | None = None
        self.line: _Line | None = None
        self._job = job
        contest.places.add(self)
        self._line_up()

    def retry(self) -> None:
        losses = self._job.statement.losses()
        if losses == self.losses:
            return
        self.losses = losses
        self.contest.last_loss = self.contest.commits
        if losses > 1:
            self.contest.form_line(self)
        if self.line:
            self.line.width = max(1, self.line.width - 1)
        self.began = self.contest.commits
        self._line_up()

    def succeed(self, was_blocking: bool) -> None:
        """The blocking form hides its conflicts, so its commit widens no line."""
        if self._job.result.changes == 0:
            self.open_line()  # statements that find nothing to change do not conflict
            return
        self.contest.commits += 1
        self.contest.winners.appendleft(self.values)
        if was_blocking:
            self.contest.last_loss = self.contest.commits
        elif (line := self.line) and line.waiting:
            line.width += 1 / (_COMMITS_TO_WIDEN if line.width >= 2 else _COMMITS_TO_WIDEN_FROM_ONE)

    def open_line(self) -> None:
        if self.line:
            self.line.open()

    def move_to(self, line: _Line | None) -> None:
        """Leaves its line, and counts as running in the other."""
        before, self.line = self.line, line
        if line:
            line.running.add(self)
        if before and before is not line:
            before.remove(self)
            if not before.running and not before.waiting:
                self.contest.drop_line(before)

    def _line_up(self) -> None:
        self.move_to(self.contest.line_for(self.values))
        if self.line and len(self.line.running) > self.line.width:
            self.line.hold(self)


class _Contest:
    def __init__(self, form: str) -> None:
        self.form = form
        self.places: set[Place] = set()
        self.commits = 0
        #: The count of commits at the last conflict.
        self.last_loss = 0
        #: The newest comes first.
        self.winners: deque[Values] = deque(maxlen=_WINNERS)
        #: The mask with the most values comes first.
        self._lines: dict[Mask, dict[Values, _Line]] = {}

    def line_for(self, values: Values) -> _Line | None:
        for mask, lines in self._lines.items():
            if line := lines.get(tuple(compress(values, mask))):
                return line
        return None

    def form_line(self, loser: Place) -> None:
        """Makes a line for the statements that are like this one, if most of them lose."""
        winners = islice(self.winners, self.commits - loser.began)
        masks = [tuple(map(eq, loser.values, winner)) for winner in winners]
        if not masks:
            return
        mask: Mask = max(masks, key=sum)
        key = tuple(compress(loser.values, mask))
        is_full = mask not in self._lines and len(self._lines) == _MASKS_MAX
        if is_full or (known := self.line_for(loser.values)) and len(known.key) >= len(key):
            return
        alike = [it for it in self.places if tuple(compress(it.values, mask)) == key]
        if sum(it.losses > 0 for it in alike) < masks.count(mask):
            return  # its rival is elsewhere
        line = self._lines.setdefault(mask, {})[key] = _Line(mask, key)
        self._lines = dict(sorted(self._lines.items(), key=lambda item: -sum(item[0])))
        for place in alike:
            if place.turn is None and self.line_for(place.values) is line:
                place.move_to(line)
        # Once these have run, it is as wide as the number that could commit together.
        line.width = len(line.running)

    def drop_line(self, line: _Line) -> None:
        del self._lines[line.mask][line.key]
        if not self._lines[line.mask]:
            del self._lines[line.mask]


class _Line:
    """Statements wait only while others run, and each that leaves admits the next."""

    def __init__(self, mask: Mask, key: Values) -> None:
        self.mask, self.key = mask, key
        #: How many statements may run at once; at least one.
        self.width = 1.0
        self.running: set[Place] = set()
        self.waiting: OrderedDict[Place, asyncio.Future[None]] = OrderedDict()
        self._loop = asyncio.get_running_loop()
        self._has_moved = False
        self._timer: asyncio.TimerHandle | None = None

    def hold(self, place: Place) -> None:
        """A loser goes to the front, as it came before those that wait."""
        self.running.remove(place)
        place.turn = self.waiting[place] = self._loop.create_future()
        self.waiting.move_to_end(place, last=place.losses == 0)
        if self._timer is None:
            self._watch()

    def remove(self, place: Place) -> None:
        if self.waiting.pop(place, None) is None:
            self.running.remove(place)
            self._has_moved = True
        self._admit()
        if not self.running and self._timer:
            self._timer.cancel()

    def open(self) -> None:
        """Admits all that wait."""
        self.width = max(self.width, len(self.running) + len(self.waiting))
        self._admit()

    def _admit(self) -> None:
        while self.waiting and len(self.running) + 1 <= self.width:
            place, turn = self.waiting.popitem(last=False)
            self.running.add(place)
            place.turn, place.began = None, place.contest.commits
            # A cancelled task is about to leave, and those of a closed loop are being collected.
            if not turn.done() and not self._loop.is_closed():
                turn.set_result(None)

    def _watch(self) -> None:
        self._has_moved = False
        self._timer = self._loop.call_later(_STANDSTILL, self._look)

    def _look(self) -> None:
        self._timer = None
        if not self._has_moved:
            self.open()
        elif self.waiting:
            self._watch()
