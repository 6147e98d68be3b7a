"""Random versions of an application's classes, for ``deployments.py``.

Each field has a number that stays through all renames. The model knows only these numbers, and so
shares nothing with the rule that finds fields by their names.
"""

from __future__ import annotations

import copy
import dataclasses
import enum
import itertools
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from random import Random
from typing import Annotated, Any
from uuid import UUID

import quorate

#: Few names, so that they are reused often.
NAMES = "abcdef"

#: The types in Python, with the default of a new field. Digits and hex are text to be converted.
TYPES: dict[str, tuple[Any, Any]] = {
    "small": (Annotated[int, "signed<4>"], 7),
    "int": (int, -7),
    "text": (str, "none"),
    "digits": (str, ""),
    "hex": (str, ""),
    "time": (datetime, datetime(2200, 1, 1, tzinfo=UTC)),
    "decimal": (Annotated[Decimal, "decimal"], Decimal("1.50")),
    "uuid": (Annotated[UUID, "uuid"], UUID(int=1)),
}
CONVERSIONS = {"digits": "decimal", "hex": "uuid"}

#: The orders of a deployment that the guide allows.
APPLY_FIRST, RESTART_FIRST = "apply, then restart", "restart, then apply"
EITHER = (APPLY_FIRST, RESTART_FIRST)


@dataclass
class Scope:
    """The names of one class's fields, one enum's members, or of the classes."""

    #: True if ``__was__`` and ``__drop__`` stay for good. Otherwise they last a version or a few.
    keeps_past: bool
    names: dict[int, str] = field(default_factory=dict)
    #: The name with which each began.
    first: dict[int, str] = field(default_factory=dict)
    #: The former names that the schema lists, the oldest first.
    former: dict[int, list[str]] = field(default_factory=dict)
    dropped: list[list[str]] = field(default_factory=list)
    #: The names under which the fields that took another's name are stored.
    stored: dict[int, str] = field(default_factory=dict)
    #: The names that were dropped once. A second ``drop`` of one needs its stored name.
    spent: set[str] = field(default_factory=set)
    #: The names in a ``drop`` that meant nothing. With such a name, two versions could look alike.
    retired: set[str] = field(default_factory=set)

    def listed(self) -> set[str]:
        return {name for names in [*self.former.values(), *self.dropped] for name in names}

    def add(self, number: int, name: str) -> None:
        if name in (listed := self.listed()):
            later = (f"{name}__{count}" for count in itertools.count(2))
            self.stored[number] = next(it for it in later if it not in listed)
        self.names[number] = self.first[number] = name

    def rename(self, number: int, name: str) -> None:
        first, *later = self._past(number)
        self.former[number] = [first, *(it for it in later if it != name)]
        self.names[number] = name

    def drop(self, number: int) -> None:
        past = self._past(number)
        self.dropped.append(past)
        self.spent |= {*past, self.first[number], self.names.pop(number)}
        self.former.pop(number, None)

    def tidy(self) -> None:
        """A field that has the name of a dropped one must go on saying which it is."""
        self.former = {at: it for at, it in self.former.items() if self.names[at] in self.spent}
        self.dropped = []

    def may_leave(self, number: int) -> bool:
        """False if another field needs this one's name in its ``was``, as in ``tidy``."""
        needed = (names for at, names in self.former.items() if self.names[at] in self.spent)
        return self.keeps_past or all(self.names[number] not in names for names in needed)

    def _past(self, number: int) -> list[str]:
        """Its names so far, as the next version has to list them."""
        name, former = self.names[number], self.former.get(number, [])
        if not self.keeps_past:
            self.former = {at: it for at, it in self.former.items() if name not in it}
            self.dropped = [it for it in self.dropped if name not in it]
            return [name]
        if not former:
            return [self.stored.get(number, name)]
        return former if name in self.listed() else [*former, name]

    def attributes(self) -> dict[str, Any]:
        return {
            "__was__": {self.names[at]: names[::-1] for at, names in self.former.items()},
            "__drop__": [" was ".join(names[::-1]) for names in self.dropped],
        }


@dataclass
class Field:
    type: str
    is_nullable: bool = False
    has_default: bool = False
    #: None, "plain" or "unique".
    index: str | None = None

    @property
    def default(self) -> Any:
        return TYPES[self.type][1] if self.has_default else None


@dataclass
class Version:
    """A class with a key, an enum, a struct with one field, and fields that come and go."""

    classes: Scope
    names: Scope
    members: Scope
    inner: Scope
    fields: dict[int, Field] = field(default_factory=dict)
    #: The field by which records expire, and after how many days.
    expiry: tuple[int, int] | None = None
    #: The changes since the version before, and the orders in which they may be deployed.
    changes: tuple[str, ...] = ()
    orders: tuple[str, ...] = EITHER
    #: The highest number of a field or member so far.
    newest: int = 0
    #: The names of the fields in each version before.
    history: list[dict[int, str]] = field(default_factory=list)
    #: A field's name and its declaration each change once in a version. These have changed.
    named: set[int] = field(default_factory=set)
    edited: set[int] = field(default_factory=set)

    def looks_earlier(self) -> bool:
        """True if a rename gives it names that an earlier version had for other fields. Nothing
        need tell the two apart then, and ``apply`` asks for a ``was``."""
        own = self.names.names
        earlier = (it for it in self.history[:-1] if {*it.values()} >= {*own.values()})
        is_twin = any(not own.items() <= it.items() for it in earlier)
        return is_twin and not self.names.keeps_past and "rename" in self.changes

    def free_name(self, dice: Random) -> str | None:
        names = self.names
        # A version with both names of such a field looks like one from before the drop.
        unclear = {names.first[at] for at, name in names.names.items() if name in names.spent}
        free = sorted({*NAMES} - {*names.names.values()} - names.retired - unclear)
        return dice.choice(free) if free else None

    def pick(self, dice: Random, fits: Callable[[Field], object] = bool) -> int | None:
        numbers = [number for number, declared in self.fields.items() if fits(declared)]
        return dice.choice(numbers) if numbers else None

    def take(
        self, dice: Random, changed: set[int], fits: Callable[[Field], object] = bool
    ) -> int | None:
        """Picks a field that is not among the changed ones, and adds it to them."""
        number = self.pick(dice, fits)
        if not number or number in changed:
            return None
        changed.add(number)
        return number

    def add_field(self, name: str, declared: Field) -> None:
        self.newest += 1
        self.named.add(self.newest)
        self.edited.add(self.newest)
        self.fields[self.newest] = declared
        self.names.add(self.newest, name)


class Program:
    """The classes of a version, as its application declares them."""

    def __init__(self, version: Version) -> None:
        self.version = version
        members = {name: number for number, name in version.members.names.items()}
        self.enum: Any = enum.IntEnum("State", members)  # type: ignore[misc]
        for name, value in version.members.attributes().items():
            setattr(self.enum, name, value)
        inner = [(version.inner.names[0], int)]
        self.struct: Any = _dataclass("Box", inner, version.inner.attributes())
        self.cls: Any = _dataclass(version.classes.names[0], self._fields(), self._attributes())
        self.schema = quorate.schema("app", self.cls)

    def _fields(self) -> list[Any]:
        state = ("state", self.enum, self.enum(0))
        fields: list[Any] = [("id", int), state, ("box", self.struct)]
        for number, declared in self.version.fields.items():
            hint = TYPES[declared.type][0]
            named = (
                self.version.names.names[number],
                hint | None if declared.is_nullable else hint,
            )
            fields.append((*named, declared.default) if declared.has_default else named)
        return fields

    def _attributes(self) -> dict[str, Any]:
        version = self.version
        attributes = version.names.attributes()
        attributes["__was__"] |= version.classes.attributes()["__was__"]
        attributes["by_id"] = quorate.Index[int]("id", unique=True)
        for number, declared in version.fields.items():
            if declared.index:
                name, is_unique = version.names.names[number], declared.index == "unique"
                attributes[f"by_{name}"] = quorate.Index[Any](name, unique=is_unique)
        if version.expiry:
            number, days = version.expiry
            attributes["__indexes__"] = [f"expires<{version.names.names[number]}> after {days} d"]
        return attributes


def _dataclass(name: str, fields: list[Any], attributes: dict[str, Any]) -> type:
    return dataclasses.make_dataclass(name, fields, namespace=attributes, kw_only=True)


def first_version(dice: Random, keeps_past: bool) -> Program:
    version = Version(*(Scope(keeps_past) for _ in range(4)))  # type: ignore[arg-type]
    version.classes.add(0, "Post")
    version.inner.add(0, "x")
    version.members.add(0, "new")
    version.members.add(100, "old")
    for name in dice.sample(NAMES, 4):
        kind, index = dice.choice([*TYPES]), dice.choice([None, "plain", "unique"])
        is_text = kind in CONVERSIONS
        declared = Field(kind, dice.random() < 0.3, index=None if is_text else index)
        version.add_field(name, declared)
    if number := version.pick(dice, lambda it: it.type == "time"):
        version.expiry = (number, 30)
    return Program(version)


def next_version(dice: Random, before: Version, is_applied: bool) -> Program:
    """Only ``apply`` makes a field required, or gives it its first name back beside a new one."""
    changes = [it for it in CHANGES if is_applied or it is not require]
    while True:
        version = copy.deepcopy(before)
        version.history.append(before.names.names)
        version.named.clear()
        version.edited.clear()
        if not version.names.keeps_past and dice.random() < 0.6:
            tidy(dice, version)
        made = [dice.choice(changes) for _ in range(dice.choice([1, 1, 2, 3]))]
        if sum(it in ONCE for it in made) > 1 or tidy in made[1:]:
            continue
        allowed = [change(dice, version) or () for change in made]
        version.orders = tuple(it for it in EITHER if all(it in orders for orders in allowed))
        version.changes = tuple(change.__name__ for change in made)
        names = version.names
        is_back = any(
            names.first[at] == names.names[at] != before.names.names[at]
            for at in before.fields
            if at in version.fields
        )
        is_possible = is_applied or not is_back or made == [rename]
        if version.orders and is_possible and not version.looks_earlier():
            try:
                return Program(version)
            except quorate.SchemaError:
                assert {rename, reuse} & {*made}, "only two fields that swap names are refused"


Orders = tuple[str, ...] | None


def add(dice: Random, version: Version, name: str | None = None) -> Orders:
    if not (name := name or version.free_name(dice)):
        return None
    is_nullable = dice.random() < 0.4
    version.add_field(name, Field(dice.choice([*TYPES]), is_nullable, not is_nullable))
    return (APPLY_FIRST,)


def drop(dice: Random, version: Version) -> Orders:
    number, names = version.take(dice, version.named), version.names
    if not number or not names.may_leave(number):
        return None
    if not names.keeps_past and names.names[number] in names.spent:
        return None
    names.drop(number)
    del version.fields[number]
    if version.expiry and version.expiry[0] == number:
        version.expiry = None
    return (RESTART_FIRST,)


def rename(dice: Random, version: Version) -> Orders:
    number, name = version.take(dice, version.named), version.free_name(dice)
    if not number or not name or not version.names.may_leave(number):
        return None
    version.names.rename(number, name)
    return EITHER


def reuse(dice: Random, version: Version) -> Orders:
    before = {*version.names.names.values()}
    if not rename(dice, version):
        return None
    [name] = before - {*version.names.names.values()}
    return add(dice, version, name)


def rename_other(dice: Random, version: Version) -> Orders:
    scope = dice.choice([version.classes, version.inner, version.members])
    version.newest += 1
    scope.rename(dice.choice([*scope.names]), f"N{version.newest}")
    return EITHER


def tidy(dice: Random, version: Version) -> Orders:
    """Forgets the past. Someone may also think that a former name is still to be dropped."""
    names = version.names
    if names.keeps_past:
        return None
    former = sorted({it for past in names.former.values() for it in past} - {*names.names.values()})
    for scope in (version.classes, names, version.members, version.inner):
        scope.tidy()
    if former and dice.random() < 0.4:
        if (name := dice.choice(former)) not in names.listed():
            names.dropped.append([name])
            names.retired.add(name)
    return EITHER


def _edit(dice: Random, version: Version, fits: Callable[[Field], object], **changes: Any) -> bool:
    if number := version.take(dice, version.edited, fits):
        version.fields[number] = dataclasses.replace(version.fields[number], **changes)
    return bool(number)


def widen(dice: Random, version: Version) -> Orders:
    is_made = _edit(dice, version, lambda it: it.type == "small", type="int")
    return (APPLY_FIRST,) if is_made else None


def make_optional(dice: Random, version: Version) -> Orders:
    is_made = _edit(dice, version, lambda it: not it.is_nullable, is_nullable=True)
    return (APPLY_FIRST,) if is_made else None


def require(dice: Random, version: Version) -> Orders:
    return EITHER if _edit(dice, version, lambda it: it.is_nullable, is_nullable=False) else None


def convert(dice: Random, version: Version) -> Orders:
    if not (number := version.take(dice, version.edited, lambda it: it.type in CONVERSIONS)):
        return None
    version.fields[number].type = CONVERSIONS[version.fields[number].type]
    return (APPLY_FIRST,)


def add_member(dice: Random, version: Version) -> Orders:
    version.newest += 1
    version.members.add(version.newest, f"M{version.newest}")
    return (APPLY_FIRST,)


def drop_member(dice: Random, version: Version) -> Orders:
    if not (number := dice.choice([*version.members.names])):
        return None
    version.members.drop(number)
    return (RESTART_FIRST,)


def change_index(dice: Random, version: Version) -> Orders:
    number = version.take(dice, version.edited, lambda it: it.type not in CONVERSIONS)
    index = dice.choice([None, "plain", "unique"])
    if not number or index == (before := version.fields[number].index):
        return None
    version.fields[number].index = index
    return EITHER if index is None or before == "unique" else (APPLY_FIRST,)


def change_expiry(dice: Random, version: Version) -> Orders:
    if not (number := version.take(dice, version.edited, lambda it: it.type == "time")):
        return None
    version.expiry = dice.choice([None, (number, 30), (number, 60)])
    return (APPLY_FIRST,)


CHANGES: list[Callable[[Random, Version], Orders]] = [
    *(add, drop, drop, rename, rename, rename, reuse, reuse, rename_other, tidy, widen),
    *(make_optional, require, convert, add_member, drop_member, change_index, change_index),
    change_expiry,
]
#: Two of these in one version could rename a thing twice, or drop a member under its new name.
ONCE = (rename_other, drop_member)
