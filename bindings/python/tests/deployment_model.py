"""What each version must read, for ``deployments.py``: records as dicts, by the fields' numbers."""

from __future__ import annotations

import dataclasses
import itertools
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple
from uuid import UUID

import pytest
import quorate
from deployment_versions import CONVERSIONS, TYPES, Field, Program, Version

#: The value of a field in a record of a version that has dropped it.
OMITTED = object()

ZEROS = (0, "", UUID(int=0), datetime(1970, 1, 1, tzinfo=UTC))
LATER = datetime(2100, 1, 1, tzinfo=UTC)


class Process(NamedTuple):
    db: quorate.Database
    program: Program


@dataclasses.dataclass
class Record:
    state: int
    box: int
    values: dict[int, Any]


class Model:
    def __init__(self, dice: Random, first: Version) -> None:
        self.dice = dice
        self.records: dict[int, Record] = {}
        #: The fields as the database has them.
        self.fields = {number: dataclasses.replace(it) for number, it in first.fields.items()}
        self._counter = itertools.count(1000)

    def change_to(self, version: Version, is_applied: bool) -> None:
        """The database gets what a version adds. Only ``apply`` takes anything back."""
        for number, declared in version.fields.items():
            if number not in self.fields:
                self.fields[number] = dataclasses.replace(declared)
                for record in self.records.values():
                    record.values[number] = declared.default
            own = self.fields[number]
            has_nulls = None in self.values_of(number)
            stays_nullable = own.is_nullable and (has_nulls or not is_applied)
            own.is_nullable = declared.is_nullable or stays_nullable
            if CONVERSIONS.get(own.type) == declared.type:
                zero = {"decimal": Decimal(0), "uuid": UUID(int=0)}[declared.type]
                self.replace(number, "", None if own.is_nullable else zero)
            own.type = declared.type
            # A rule's index counts as a plain one.
            is_ruled = version.expiry and version.expiry[0] == number
            own.index = declared.index or ("plain" if is_ruled else own.index)

    def drop_to(self, version: Version) -> None:
        self.fields = {number: self.fields[number] for number in version.fields}
        for record in self.records.values():
            record.state = record.state if record.state in version.members.names else 0

    def values_of(self, number: int) -> list[Any]:
        return [record.values[number] for record in self.records.values()]

    def replace(self, number: int, old: Any, new: Any) -> None:
        for record in self.records.values():
            if record.values[number] == old:
                record.values[number] = new

    def value(self, declared: Field, may_lack: bool) -> Any:
        """No other record has it, unless it is None or empty."""
        count = next(self._counter)
        if may_lack and self.dice.random() < 0.25:
            if declared.type in CONVERSIONS and self.dice.random() < 0.7:
                return ""
            if declared.is_nullable:
                return None
        return {
            "small": count,
            "int": count << 32,
            "text": f"text {count}",
            "digits": f"{count}.50",
            "hex": str(UUID(int=count)),
            "time": LATER + timedelta(seconds=count),
            "decimal": Decimal(f"{count}.50"),
            "uuid": UUID(int=count),
        }[declared.type]

    def _value_for(self, version: Version, number: int, may_lack: bool) -> Any:
        declared, own = version.fields[number], self.fields[number]
        is_alike = own.type == declared.type and own.is_nullable >= declared.is_nullable
        return self.value(declared, may_lack and is_alike)

    def insert(self, process: Process, may_lack: bool = True) -> None:
        version, key = process.program.version, next(self._counter)
        values = {number: self._value_for(version, number, may_lack) for number in version.fields}
        state = self.dice.choice([*version.members.names]) if may_lack else 0
        record = Record(state, -key, values)
        made = _object(process.program, key, record)
        process.db.run(lambda tx: tx.table(type(made)).insert(made))
        for number, own in self.fields.items():
            values.setdefault(number, own.default if number > version.newest else OMITTED)
        self.records[key] = record

    def update(self, process: Process, key: int, number: int, may_lack: bool = True) -> None:
        version = process.program.version
        value, name = self._value_for(version, number, may_lack), version.names.names[number]
        process.db.run(lambda tx: setattr(tx.table(process.program.cls.by_id)[key], name, value))
        self.records[key].values[number] = value

    def delete(self, process: Process, key: int) -> None:
        process.db.run(lambda tx: tx.table(process.program.cls.by_id).__delitem__(key))
        del self.records[key]

    def write(self, process: Process) -> None:
        number, throw = process.program.version.pick(self.dice), self.dice.random()
        if throw < 0.5 or not self.records or not number:
            self.insert(process)
        elif throw < 0.8:
            self.update(process, self.dice.choice([*self.records]), number)
        else:
            self.delete(process, self.dice.choice([*self.records]))

    def check(self, process: Process, lost: set[int]) -> None:
        """``lost`` are the fields and members that a node may have dropped by now."""
        program, version = process.program, process.program.version
        with process.db.transaction(write=False, freshness="linearizable") as tx:
            rows = {row.id: row for row in tx.table(program.cls)}
            assert rows.keys() == self.records.keys()
            for key, record in self.records.items():
                assert getattr(rows[key].box, version.inner.names[0]) == record.box
                if record.state in version.members.names and record.state not in lost:
                    assert rows[key].state == record.state
                for number, name in version.names.names.items():
                    if number not in lost:
                        _check_value(version, number, record, getattr(rows[key], name))
            indexed = version.pick(self.dice, lambda it: it.index)
            for key, row in rows.items() if indexed else ():
                name = version.names.names[indexed or 0]
                if (value := getattr(row, name)) is not None:
                    found = tx.table(getattr(program.cls, f"by_{name}")).all(value)
                    assert key in [it.id for it in found]

    def check_constraints(self, process: Process) -> None:
        """Tries a null and a duplicate in each field, and stores neither."""
        program, version = process.program, process.program.version
        for number, name in version.names.names.items():
            own = self.fields[number]
            with process.db.transaction(freshness="linearizable") as tx:
                rows = [it for it in tx.table(program.cls) if getattr(it, name) is not None][:2]
                tries = [(None, own.is_nullable)]
                tries += [(getattr(it, name), own.index != "unique") for it in rows[1:]]
                for value, is_allowed in tries if rows else ():
                    if is_allowed:
                        setattr(rows[0], name, value)
                        continue
                    with pytest.raises((quorate.FieldError, quorate.UniqueViolation)):
                        setattr(rows[0], name, value)
                tx.rollback()


def _object(program: Program, key: int, record: Record) -> Any:
    version = program.version
    box = program.struct(**{version.inner.names[0]: record.box})
    values = {name: record.values[number] for number, name in version.names.names.items()}
    return program.cls(id=key, state=program.enum(record.state), box=box, **values)


def _check_value(version: Version, number: int, record: Record, found: Any) -> None:
    declared, stored = version.fields[number], record.values[number]
    name = version.names.names[number]
    if stored is OMITTED:
        is_ruled = version.expiry and version.expiry[0] == number
        allowed = () if is_ruled or declared.index == "unique" else (*ZEROS, declared.default)
        assert found is None or found in allowed, f"{name} is {found!r}, though none was given"
        return
    convert: Any = {"decimal": Decimal, "uuid": UUID}.get(declared.type)
    if stored is not None and (convert or TYPES[declared.type][0] is str):
        stored = (convert or str)(str(stored))
    assert (type(found), found) == (type(stored), stored), f"{name} is {found!r}, not {stored!r}"
