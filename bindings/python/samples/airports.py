"""The world's airports: loaded, found by their keys, watched, and as a data frame.

With a country, whose highest airport it marks:

    pip install polars
    python samples/airports.py ../../demo/data/airports.csv AT
"""

from __future__ import annotations

import csv
import sys
import threading
from dataclasses import dataclass

import polars
import quorate


@dataclass
class Airport:
    icao: str
    name: str
    country: str
    elevation: float  # in feet
    __indexes__ = ["unique tree<icao> by_icao", "tree<country, icao> by_country"]


def load(db: quorate.Database, path: str) -> int:
    """Inserts every line of the file, or none."""
    with open(path, encoding="utf-8", newline="") as file, db.transaction() as tx:
        lines = csv.DictReader(file)
        rows = [
            (row["icao"], row["name"], row["country"], float(row["elevation"])) for row in lines
        ]
        return tx.Airport.insert_many(["icao", "name", "country", "elevation"], rows)


def watch(changes: quorate.Events) -> None:
    """Prints each change, until the database is closed. On another node of a cluster it would see
    the same changes."""
    for change in changes:
        print(f"{change.kind}: {change.after or change.before}")


def main(path: str, country: str) -> None:
    with quorate.open("airports", quorate.schema("airports", Airport)) as db:
        print(load(db, path), "airports")
        watcher = threading.Thread(target=watch, args=(db.subscribe("Airport"),))
        watcher.start()
        with db.transaction() as tx:
            highest = max(tx.Airport.by_country.all(country), key=lambda a: a.elevation)
            highest.name += ", the highest"
        with db.transaction(write=False) as tx:
            airports = polars.DataFrame(tx.Airport)
        by_country = airports.group_by("country").agg(polars.len(), polars.mean("elevation"))
        print(by_country.sort("len", descending=True).head(3))
    watcher.join()


if __name__ == "__main__":
    main(*sys.argv[1:])
