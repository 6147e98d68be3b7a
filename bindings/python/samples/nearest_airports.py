"""The airports nearest to a place, by their distance on the globe.

Give an airport's code, or a latitude and a longitude:

    python samples/nearest_airports.py ../../demo/data/airports.csv vie
    python samples/nearest_airports.py ../../demo/data/airports.csv -16.8 179.9

A spatial index measures on a flat map, which stretches towards the poles and ends at the date line.
So its nearest airports are only a guess. But the circle through the farthest of them must hold the
truly nearest ones, and the index finds all airports in the box around that circle.
"""

from __future__ import annotations

import csv
import sys
from math import asin, cos, degrees, radians, sin, sqrt
from typing import Any

import quorate

SCHEMA = """
declare database airports;
class Airport {
    vector<string> codes;  // of ICAO, and of IATA if it has one
    string name;
    double lat;
    double lon;
    hash<codes nocase> by_code;
    spatial<lon, lat> by_place;
};
"""

EARTH_RADIUS_KM = 6371.0


def load(db: quorate.Database, path: str) -> None:
    with open(path, encoding="utf-8", newline="") as file, db.transaction() as tx:
        for row in csv.DictReader(file):
            codes = [code for code in (row["icao"], row["iata"]) if code]
            lat, lon = float(row["lat"]), float(row["lon"])
            tx.Airport.insert(codes=codes, name=row["name"], lat=lat, lon=lon)


def distance(lat: float, lon: float, airport: Any) -> float:
    """Kilometres along a great circle, by the haversine formula."""
    north, east = sin(radians(airport.lat - lat) / 2), sin(radians(airport.lon - lon) / 2)
    half_chord = sqrt(north**2 + cos(radians(lat)) * cos(radians(airport.lat)) * east**2)
    return 2 * EARTH_RADIUS_KM * asin(min(half_chord, 1))


def boxes(lat: float, lon: float, km: float) -> list[tuple[float, float, float, float]]:
    """Boxes on the map that cover a circle on the globe."""
    angle = (km + 0.001) / EARTH_RADIUS_KM  # a metre more, for rounding
    south, north = lat - degrees(angle), lat + degrees(angle)
    if south <= -90 or north >= 90:  # around a pole it meets every longitude
        return [(-180, south, 180, north)]
    reach = degrees(asin(min(sin(angle) / cos(radians(lat)), 1)))
    # The part that crosses the date line comes back at the map's other side.
    return [(x - reach, south, x + reach, north) for x in (lon - 360, lon, lon + 360)]


def nearest(tx: quorate.Transaction, lat: float, lon: float, count: int = 5) -> list[Any]:
    places = tx.Airport.by_place
    guesses = places.nearest((lon, lat), count)
    km = max((distance(lat, lon, airport) for airport, _ in guesses), default=0)
    near = [airport for box in boxes(lat, lon, km) for airport in places.within(box)]
    return sorted(near, key=lambda airport: distance(lat, lon, airport))[:count]


def main(path: str, *place: str) -> None:
    with quorate.open("airports", SCHEMA) as db:
        load(db, path)
        with db.transaction(write=False) as tx:
            if len(place) == 2:
                try:
                    lat, lon = map(float, place)
                except ValueError:
                    sys.exit("give the degrees as numbers with a point, such as 48.2 16.3")
            elif (start := tx.Airport.by_code.get(place[0])) is not None:
                lat, lon = start.lat, start.lon
            else:
                sys.exit(f"no airport has the code {place[0]}")
            if not (abs(lat) <= 90 and abs(lon) <= 180):
                sys.exit("give a latitude from -90 to 90, then a longitude from -180 to 180")
            for airport in nearest(tx, lat, lon):
                print(f"{distance(lat, lon, airport):7.1f} km  {airport.codes[0]}  {airport.name}")


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    main(*sys.argv[1:])
