"""A user's slip is refused or reported. It never loses a write or changes an answer in silence."""

# mypy: allow-untyped-defs, allow-untyped-calls

import shutil
import sqlite3
from contextlib import closing
from functools import partial

import pytest
import quorate
import quorate.sqlite
from kit import LIMIT, Child, until
from quorate import recipes
from quorate.testing import LocalCluster
from test_settings_file import address


@pytest.fixture
def items():
    schema = """declare database items; enum Colour { Red, Green = 5 };
    struct Place { double lat; double lon; };
    class Item {
        string name; nullable uint4 amount; nullable float weight; nullable boolean sold;
        nullable Colour colour; optional Place place; nullable vector<string> tags;
        nullable datetime stamp; unique tree<name> by_name; tree<colour> by_colour;
    };"""
    with quorate.open("items", schema) as database:
        yield database


async def coroutine(*_):
    pass


def generator(*_):
    yield


async def async_generator(*_):
    yield


class Handler:
    async def __call__(self, *_):
        pass


DEFERRED = [coroutine, generator, async_generator, partial(coroutine), Handler()]


@pytest.mark.parametrize("function", DEFERRED)
def test_a_function_that_would_never_run_is_refused(tree_db, function):
    with tree_db.session() as session:
        for take in (
            tree_db.run,
            session.add_listener,
            partial(session.exists, "/"),
            partial(session.DataWatch, "/"),
            partial(session.ChildrenWatch, "/"),
            session.Election("/leader").run,
            recipes.TreeCache(session, "/").listen,
        ):
            with pytest.raises(TypeError, match="would never await or iterate"):
                take(function)


def test_a_body_that_returns_a_coroutine_is_rolled_back(db):
    with pytest.raises(TypeError, match="would never await or iterate"):
        db.run(lambda tx: coroutine(tx.Line.insert(text="half")))
    assert db.sql("SELECT count(*) FROM Line").scalar() == 0
    assert list(db.run(lambda _: (n for n in range(2)))) == [0, 1]


@pytest.mark.parametrize("make", [recipes.Lock, recipes.Semaphore])
def test_a_block_reports_the_loss_of_its_lock_unless_it_knows(tree_db, make):
    with tree_db.session() as session:
        with pytest.warns(RuntimeWarning, match="lost inside"), make(session, "/l") as lock:
            session.delete(lock.fence.path)
        with lock:
            session.delete(lock.fence.path)
            assert lock.wait_lost()
        with lock:
            assert lock.release()


SPELLINGS = [
    ("sold", "true"),
    ("weight", 0.1),
    ("weight", 16777217),
    ("colour", 5),
    ("tags", '["a", "b"]'),
    ("tags", ["a", "b"]),
    ("place", {"lon": 2, "lat": 1}),
    ("stamp", "2024-02-29T13:05:00Z"),
]


@pytest.mark.parametrize(("field", "value"), SPELLINGS)
@pytest.mark.parametrize("condition", ["{} = ?", "? = {}", "{} IN (?)", "NOT {} <> ?", "{} IS ?"])
def test_a_value_is_found_by_the_spelling_that_wrote_it(items, field, value, condition):
    items.sql("INSERT INTO Item (name) VALUES ('other')")
    items.sql(f"INSERT INTO Item (name, {field}) VALUES ('it', ?)", [value])
    for source in ("Item", "(SELECT * FROM Item)"):
        found = items.sql(f"SELECT name FROM {source} WHERE {condition.format(field)}", [value])
        assert [row.name for row in found] == ["it"]


@pytest.mark.parametrize(
    "condition",
    [
        "amount NOT IN (?)",
        "amount <> ?",
        "amount NOT IN (SELECT 7 UNION SELECT ?)",
        "name NOT IN (WITH k(z) AS (VALUES (?)) SELECT z FROM k)",
        "name NOT IN (?)",
        "name NOT IN (lower(?) COLLATE NOCASE)",
        "amount <> CAST(coalesce(?, 0) AS INT)",
    ],
)
@pytest.mark.parametrize("value", [[1, 2], (1,), []])
def test_a_list_in_place_of_one_value_deletes_nothing(items, condition, value):
    items.sql("INSERT INTO Item (name, amount) VALUES ('it', 1)")
    with pytest.raises(quorate.Error, match="json_each"):
        items.sql(f"DELETE FROM Item WHERE {condition}", [value])
    assert items.sql("SELECT count(*) FROM Item").scalar() == 1


@pytest.mark.parametrize("sizes", [[[30, 32]], [[30, 32], [1, 1]]])
def test_lists_in_a_list_of_json_values_find_their_rows_with_a_warning(db, sizes):
    db.sql("CREATE TABLE shoe (id INTEGER PRIMARY KEY, size JSON)")
    db.sql("INSERT INTO shoe VALUES (1, ?), (2, ?)", [[30, 32], [34, 36]])
    marks = ", ".join("?" * len(sizes))
    with pytest.warns(RuntimeWarning, match="json_each"):
        assert db.sql(f"SELECT id FROM shoe WHERE size IN ({marks})", sizes).scalar() == 1
        assert db.sql(f"SELECT id FROM shoe WHERE size NOT IN ({marks})", sizes).scalar() == 2
        assert db.sql(f"DELETE FROM shoe WHERE size IN ({marks})", sizes).changes == 1
    for refused in [
        "SELECT id FROM shoe WHERE id IN (?)",
        "UPDATE shoe SET size = size IN (?)",
        "UPDATE shoe SET size = 1 AND size IN (?) WHERE id > 0",
        "DELETE FROM shoe WHERE size IN (?) IS 0",
        "DELETE FROM shoe WHERE 1 - (size IN (?))",
        "DELETE FROM shoe WHERE id IN (SELECT a.id FROM shoe a "
        "LEFT JOIN shoe b ON b.size IN (?) WHERE b.id IS NULL)",
    ]:
        with pytest.raises(quorate.Error, match="json_each"):
            db.sql(refused, sizes[:1])


def test_a_union_keeps_the_values_of_each_part(items):
    items.sql("INSERT INTO Item (name, amount, sold) VALUES ('it', 1, 1)")
    found = items.sql("SELECT sold FROM Item UNION ALL SELECT amount FROM Item")
    assert [repr(row[0]) for row in found] == ["1", "1"]
    found = items.sql("SELECT sold FROM Item UNION ALL SELECT TRUE")
    assert [type(row[0]) for row in found] == [bool, bool]


def test_close_bounds_find_a_float(items):
    items.sql("INSERT INTO Item (name, weight) VALUES ('it', 0.1)")
    query = "SELECT count(*) FROM Item WHERE weight > 0.1 - 1e-9 AND weight < 0.1 + 1e-9"
    assert items.sql(query).scalar() == 1


def test_a_leader_learns_that_it_was_deposed(tree_db):
    with tree_db.session() as session, pytest.warns(RuntimeWarning, match="lost inside"):
        election = session.Election("/leader")
        election.run(lambda: session.delete(election.lock.fence.path))


@pytest.mark.parametrize("winner", [0, 1])
def test_write_skew_across_attached_files_commits_with_a_warning(db, winner, caplog):
    connect = partial(quorate.sqlite.connect, db, "a", isolation_level=None)
    with closing(connect()) as one, closing(connect()) as other:
        one.executescript("ATTACH 'b' AS b; CREATE TABLE x (n); CREATE TABLE b.y (n)")
        other.execute("ATTACH 'b' AS b")
        both = one, other
        for connection, (read, written) in zip(both, [("x", "y"), ("y", "x")], strict=True):
            connection.execute("BEGIN")
            connection.execute(f"INSERT INTO {written} SELECT count(*) FROM {read}")
        both[winner].execute("COMMIT")
        both[1 - winner].execute("COMMIT")
        assert one.execute("SELECT * FROM x, y").fetchall() == [(0, 0)]
        until(lambda: "an attached file that it read has since changed" in caplog.text)


@pytest.fixture
def accounts(db):
    """Two connections to the files of the tables x, y and z. The sum of x and y is always 0."""
    connect = partial(quorate.sqlite.connect, db, "a", isolation_level=None)
    with closing(connect()) as one, closing(connect()) as other:
        one.executescript("""ATTACH 'b' AS b; ATTACH 'c' AS c; CREATE TABLE x AS SELECT 0 n;
            CREATE TABLE b.y AS SELECT 0 n; CREATE TABLE c.z AS SELECT 0 n""")
        other.execute("ATTACH 'b' AS b")
        yield one, other


@pytest.mark.parametrize("between", ["SELECT 1", "UPDATE z SET n = 1"])
def test_an_open_cursor_never_shows_half_a_commit(accounts, between):
    one, other = accounts
    with closing(one.execute("SELECT * FROM x, (VALUES (1), (2), (3))")):
        changed = one.execute(between).rowcount == 1
        other.executescript("BEGIN; UPDATE x SET n = -5; UPDATE y SET n = 5; COMMIT")
        assert one.execute("SELECT x.n + y.n, z.n FROM x, y, z").fetchall() == [(0, changed)]


def test_an_open_cursor_lets_its_connection_write_another_file(accounts):
    one, other = accounts
    with closing(one.execute("SELECT * FROM x, (VALUES (1), (2), (3))")):
        other.executescript("UPDATE x SET n = n - 2; UPDATE y SET n = n + 1")
        one.execute("UPDATE y SET n = n + 1")
        assert one.execute("SELECT n FROM y").fetchall() == [(2,)]


@pytest.mark.parametrize(
    "script",
    ["BEGIN IMMEDIATE; UPDATE x SET n = 1; COMMIT", "UPDATE x SET n = (SELECT n + 1 FROM y)"],
)
def test_a_writer_of_a_file_that_was_only_read_fails_no_commit(accounts, script):
    one, other = accounts
    one.execute("BEGIN")
    one.execute("UPDATE z SET n = (SELECT n + 7 FROM x)")
    other.executescript(script)
    one.execute("COMMIT")
    assert one.execute("SELECT x.n, z.n FROM x, z").fetchall() == [(1, 7)]


def test_a_search_text_may_look_like_a_date(db: quorate.Database) -> None:
    db.sql("CREATE TABLE sale (number TEXT, day DATE)")
    db.sql("INSERT INTO sale VALUES ('A-17', '2024-02-29'), ('10-11-12', '2024-03-01')")
    search, given = "FROM sale WHERE number = :text OR day = :text", {"text": "10-11-12"}
    with pytest.warns(RuntimeWarning, match="never equal"):
        assert db.sql(f"SELECT number {search}", given).rows == [("10-11-12",)]
    with pytest.warns(RuntimeWarning, match="never equal"):
        assert db.sql(f"DELETE {search}", given).changes == 1
    for risky in "day > :text", "NOT day = :text", "day = :text OR day <> :text":
        with pytest.raises(quorate.FieldError, match="ambiguous"):
            db.sql(f"DELETE FROM sale WHERE {risky}", given)


def test_a_database_whose_folder_was_deleted_refuses_commits_and_makes_a_backup(tmp_path):
    with quorate.open("d", "declare database d;", durable=tmp_path / "d") as db:
        db.sql("CREATE TABLE t AS SELECT 1 n")
        shutil.rmtree(tmp_path / "d")
        with pytest.raises(quorate.Error, match="save a backup"):
            until(lambda: db.sql("UPDATE t SET n = n + 1") is None)
        db.backup(tmp_path / "saved")


def test_a_standalone_database_reports_a_replaced_key_by_itself(tmp_path, caplog):
    key = tmp_path / "key"
    key.write_text("1" * 64)
    with quorate.open("d", "declare database d;", durable=tmp_path / "d", key=key) as db:
        key.write_text("2" * 64)
        db.sql("CREATE TABLE t AS SELECT 1 n")
        until(lambda: "contains a different key" in caplog.text)


def test_the_callers_version_of_a_decorated_method_runs():
    def release(fee):
        def charge(self):
            self.total = 1111
            return self.total

        constants = tuple(fee if it == 1111 else it for it in charge.__code__.co_consts)
        charge.__code__ = charge.__code__.replace(co_consts=constants)
        return quorate.shared(type("Till", (), {"charge": lambda self: charge(self)}))

    with LocalCluster(2, "declare database d;", coordination=True) as nodes:
        tills = [nodes[fee].share("till", release(fee)) for fee in range(2)]
        assert [till.charge() for till in tills] == [0, 1]


def test_a_worker_cannot_stop_a_served_node(tmp_path, share_dir):
    serve = "serve", "--folder", tmp_path / "d", "--listen", address(), "--share=d", "--insecure"
    with Child.python("-m", "quorate", *serve), quorate.attach("d", wait=LIMIT) as worker:
        with pytest.raises(quorate.Error, match="use close"):
            worker.stop()
        worker.sql("CREATE TABLE t AS SELECT 1 n")


def test_a_connection_reads_the_schema_anew_after_a_restore(tmp_path, share_dir):
    def run(db, script):
        with closing(quorate.sqlite.connect(db, "a")) as connection:
            connection.executescript(script)

    owner = quorate.open("d", "declare database d;", shared=True)
    run(owner, "CREATE TABLE setting (n)")
    owner.backup(tmp_path / "saved")
    run(owner, "CREATE TABLE draft (n)")
    with quorate.attach("d") as worker, closing(quorate.sqlite.connect(worker, "a")) as pooled:
        assert pooled.execute("SELECT * FROM draft").fetchall() == []
        owner.close()
        with quorate.restore("d", tmp_path / "saved", shared=True) as owner:
            run(owner, "CREATE TABLE customer AS SELECT 1 n")
            until(lambda: run(worker, "SELECT * FROM customer") is None, despite=sqlite3.Error)
            with pytest.raises(sqlite3.OperationalError, match="no such table"):
                pooled.execute("DELETE FROM draft")


def test_an_index_that_ignores_case_changes_no_match_after_a_restart(tmp_path):
    schema = "declare database d; class t { vector<string> tags; };"
    with quorate.open("d", schema, durable=tmp_path) as db:
        db.sql("INSERT INTO t VALUES (?), (?)", [["us"], ["US"]])
        db.sql("CREATE INDEX i ON t (tags COLLATE CASEFOLD)")
    with quorate.open("d", schema.replace("tags;", "tags; int4 n = 0;"), durable=tmp_path) as db:
        assert db.sql("SELECT count(*) FROM t WHERE tags MATCH 'us'").scalar() == 1
