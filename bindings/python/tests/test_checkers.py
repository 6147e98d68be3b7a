"""mypy and pyright find mistakes with typed tables, and the generated classes work."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

DDL = """declare database fleet;
enum Fuel { diesel, petrol };
struct Place { double x; double y; };
class Truck {
    autoid id; string plate; Fuel fuel; Place at; vector<string> tags; nullable date sold;
    datetime added = now; ref<Driver> driver; int4 load = 7;
    unique hash<plate> by_plate; tree<fuel, load desc> by_fuel; tree<driver> by_driver;
};
class Driver { string name; };
"""

#: It runs up to `mistakes`. Each line that ends with "wrong" is one for both checkers.
PROGRAM = """
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import assert_type

import pydantic
import quorate
from fleet_schema import SCHEMA, Driver, Place, Truck


@dataclass
class Airport:
    icao: str
    flights: int = 0
    by_icao = quorate.Index[str]("icao", unique=True)
    by_flights = quorate.Index[tuple[int, str]]("flights", "icao")


class Gate(pydantic.BaseModel):
    number: int
    by_number = quorate.Index[int]("number")


with quorate.open("fleet", SCHEMA) as db:
    with db.transaction() as tx:
        ada = tx.table(Driver).insert(Driver(name="Ada"))
        tx.table(Truck).insert(Truck(plate="W1", at=Place(x=1), tags=["a"], driver=ada))
    with db.transaction() as tx:
        truck = assert_type(tx.table(Truck.by_plate)["W1"], Truck)
        assert (truck.id, truck.load, truck.at.x, truck.tags, truck.sold) == (1, 7, 1, ("a",), None)
        assert truck.driver == ada and 0 <= (datetime.now(UTC) - truck.added).total_seconds() < 600
        assert [*tx.table(Truck.by_fuel).all("diesel")] == [truck]
        assert [*tx.table(Truck.by_driver).all(truck.driver)] == [truck]


def mistakes(tx: quorate.Transaction) -> None:
    vienna = assert_type(tx.table(Airport).insert(Airport("LOWW")), Airport)
    assert_type(next(tx.table(Airport.by_icao)["A":]).flights, int)
    assert_type(next(tx.table(Airport.by_flights).all(3)), Airport)
    assert_type(tx.table(Gate.by_number).get(1), Gate | None)
    tx.table(Airprot)  # wrong
    tx.table(Airport).insert(Gate(number=1))  # wrong
    tx.table(Gate).delete(vienna)  # wrong
    print(vienna.flihgts)  # wrong
    vienna.flights = "many"  # wrong
    print(tx.table(Gate.by_number)[1].icao)  # wrong
    tx.table(Airport.by_name)  # wrong
    print(tx.table(Airport)["LOWW"])  # wrong
    print(tx.table(Airport.by_icao)[7])  # wrong
    print(tx.table(Airport.by_icao)[7:9])  # wrong
    print(tx.table(Airport.by_flights)["LOWW", 3])  # wrong
    tx.table(Airport.by_flights).all("LOWW")  # wrong
    tx.table(Gate.by_number).get("1")  # wrong
    tx.table(Truck).insert(Truck(plaet="W2"))  # wrong
    tx.table(Truck.by_plate)["W1"].fuel = "coal"  # wrong
    tx.table(Truck.by_plate).get(1)  # wrong
"""


def run(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=600)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    made = tmp_path_factory.mktemp("checkers")
    (made / "fleet.ddl").write_text(DDL)
    (made / "program.py").write_text(PROGRAM)
    done = run(made, "-m", "quorate", "schema", "compile", "--language", "python", "fleet.ddl")
    assert done.returncode == 0, done.stderr
    return made


def test_the_generated_classes_work(folder: Path) -> None:
    done = run(folder, "program.py")
    assert done.returncode == 0, done.stderr


WRONG = {
    ("program.py", number)
    for number, line in enumerate(PROGRAM.splitlines(), 1)
    if line.endswith("# wrong")
}


def test_mypy_finds_each_mistake_and_nothing_else(folder: Path) -> None:
    said = run(folder, "-m", "mypy", "--strict", "program.py", "fleet_schema.py").stdout
    found = re.findall(r"^(.+?):(\d+): error", said, re.MULTILINE)
    assert {(file, int(line)) for file, line in found} == WRONG, said


def test_pyright_finds_each_mistake_and_nothing_else(folder: Path) -> None:
    said = run(folder, "-m", "pyright", "--outputjson", "--pythonpath", sys.executable).stdout
    found = json.loads(said[said.index("{") :])["generalDiagnostics"]
    places = {(Path(it["file"]).name, it["range"]["start"]["line"] + 1) for it in found}
    assert places == WRONG, said
