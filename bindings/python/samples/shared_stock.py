"""Three programs that share their stock, each reading it at memory speed.

Start it three times, in three terminals or on three machines (then with their addresses):

    python samples/shared_stock.py 0 127.0.0.1:2010,127.0.0.1:2011,127.0.0.1:2012
    python samples/shared_stock.py 1 127.0.0.1:2010,127.0.0.1:2011,127.0.0.1:2012
    python samples/shared_stock.py 2 127.0.0.1:2010,127.0.0.1:2011,127.0.0.1:2012
"""

from __future__ import annotations

import sys

import quorate

SCHEMA = """
declare database stock;
class Item { string name; unsigned<4> left; unique tree<name> by_name; };
class Order { autoid id; string item; unsigned<4> node; unique hash<id> by_id; };
"""


def order(db: quorate.Database, node: int, name: str) -> bool:
    """Takes one item, if one is left."""

    def take(tx: quorate.Transaction) -> bool:
        item = tx.Item[name]
        if item.left == 0:
            return False
        item.left -= 1
        tx.Order.insert(item=name, node=node)
        return True

    # If another node takes the same item at the same moment, this runs again.
    return db.run(take)


def main(node: int, addresses: list[str]) -> None:
    with quorate.open("stock", SCHEMA, cluster=quorate.Cluster(node, addresses)) as db:

        def fill(tx: quorate.Transaction) -> None:
            if "tea" not in tx.Item:
                tx.Item.insert(name="tea", left=100)

        db.run(fill)
        ordered = 0
        while order(db, node, "tea"):
            ordered += 1
        with db.transaction(write=False, freshness="linearizable") as tx:
            print(f"node {node} ordered {ordered} of {len(tx.Order)}")
        db.stop()  # waits for the others


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2].split(","))
