"""Alembic's own environment runs migrations in batch mode, each step on another node."""

import sqlite3
from pathlib import Path

from alembic import command
from alembic.config import Config
from quorate import sqlite
from quorate.testing import LocalCluster

from conftest import dump, dump_of_all

FIRST = """
revision, down_revision = "a", None
def upgrade():
    op.create_table("shop", sa.Column("id", sa.Integer, primary_key=True))
    item = op.create_table("item", sa.Column("id", sa.Integer, primary_key=True),
                           sa.Column("name", sa.Text), sa.Column("price", sa.Text))
    op.bulk_insert(item, [{"name": f"item {n}", "price": str(n)} for n in range(5000)])
def downgrade():
    op.drop_table("item")
    op.drop_table("shop")
"""
SECOND = """
revision, down_revision = "b", "a"
def upgrade():
    with op.batch_alter_table("item") as batch:
        batch.alter_column("name", new_column_name="title", nullable=False)
        batch.alter_column("price", type_=sa.Integer)
        batch.add_column(sa.Column("shop", sa.Integer))
        batch.create_foreign_key("sold_in", "shop", ["shop"], ["id"])
        batch.create_index("by_price", ["price"], unique=True)
def downgrade():
    with op.batch_alter_table("item") as batch:
        batch.drop_index("by_price")
        batch.drop_constraint("sold_in")
        batch.drop_column("shop")
        batch.alter_column("price", type_=sa.Text)
        batch.alter_column("title", new_column_name="name", nullable=True)
"""


def test_upgrades_and_downgrades(nodes: LocalCluster, tmp_path: Path) -> None:
    scripts, plain, config = tmp_path / "scripts", tmp_path / "plain", Config()
    command.init(Config(tmp_path / "alembic.ini"), str(scripts))
    config.set_main_option("script_location", str(scripts))
    for name, text in ("a", FIRST), ("b", SECOND):
        head = "import sqlalchemy as sa\nfrom alembic import op"
        (scripts / f"versions/{name}.py").write_text(head + text)
    up, down = command.upgrade, command.downgrade
    steps = [(up, "a"), (up, "b"), (down, "a"), (down, "base"), (up, "head")]
    for at, (move, revision) in enumerate(steps):
        sqlite.register(nodes[at % 3])
        for url in f"sqlite:///{plain}", "sqlite:///file:app?vfs=quorate&uri=true":
            config.set_main_option("sqlalchemy.url", url)
            move(config, revision)
        assert dump_of_all(nodes, "app") == dump(sqlite3.connect(plain)), revision
