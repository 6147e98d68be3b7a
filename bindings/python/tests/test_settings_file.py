"""Programs that read the settings file of `quorate serve`, and the roles of guests."""

import asyncio
import json
import logging
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
import quorate
import quorate.aio
from kit import Child, free_port, in_parallel, leader_of, run_python, when

SCHEMA = "declare database shop; class Item { string name; list; };"
SECRET = "the secret of all nodes"


@pytest.fixture(autouse=True)
def levels_as_before() -> Iterator[None]:
    yield
    logging.getLogger("quorate.audit").setLevel(logging.NOTSET)


def settings(folder: Path, **keys: object) -> Path:
    folder.mkdir(exist_ok=True)
    (folder / "secret").write_text(SECRET)
    keys = {"folder": "data", "secret_file": "secret", **keys}
    lines = [f"{key} = {json.dumps(value)}\n" for key, value in keys.items()]
    (folder / "node.toml").write_text("".join(lines))
    return folder / "node.toml"


def address() -> str:
    return f"127.0.0.1:{free_port()}"


def stock(tx: quorate.Transaction, name: str) -> int:
    tx.Item.insert(name=name)
    return len(tx.Item)


@pytest.mark.usefixtures("share_dir")
def test_the_child_of_a_node_with_share_is_a_worker(tmp_path: Path) -> None:
    program = f"""import os, sys, quorate
db = quorate.open_node(sys.argv[1], {SCHEMA!r})
os.wait() if os.fork() else print(db.health()["role"])"""
    done = run_python("-c", program, settings(tmp_path, nodes=[address()], node_id=0, share="shop"))
    assert done.stdout == "worker\n", done.stderr


def test_the_command_is_the_third_voter_beside_two_programs(tmp_path: Path) -> None:
    nodes = [address() for _ in range(3)]
    files = [settings(tmp_path / str(at), nodes=nodes, node_id=at) for at in range(3)]
    with ExitStack() as stack:
        stack.enter_context(Child.python("-m", "quorate", "serve", files[0]))

        def start(at: int) -> quorate.Database:
            return stack.enter_context(quorate.open_node(files[at], SCHEMA, procedures=[stock]))

        programs = dict(zip((1, 2), in_parallel(start, (1, 2)), strict=True))
        for count, (leaves, stays) in enumerate([(1, 2), (2, 1)], 1):
            when(programs[stays].status, lambda status: status["can_lose"] == 1)
            programs[leaves].close()
            assert programs[stays].call("stock", "tea") == count
            assert leader_of(programs[stays]) == stays
            programs[leaves] = start(leaves)


def test_a_program_gets_the_ports_of_its_file_and_reads_it_again(tmp_path: Path) -> None:
    keys = {"listen": address(), "status": address(), "zookeeper": address()}
    with quorate.open_node(settings(tmp_path, **keys), SCHEMA) as db:
        with urlopen(f"http://{keys['status']}/health") as answer, db.session() as session:
            assert (answer.status, session.create("/a")) == (200, "/a")
        settings(tmp_path, **keys, memory="1GiB")
        assert db.reload() == ["memory"]
    with pytest.raises(quorate.ParameterError, match=r"3: lisen.*listen"):
        quorate.open_node(settings(tmp_path, lisen=1), SCHEMA)
    with pytest.raises(quorate.ParameterError, match="log_format"):
        quorate.open_node(settings(tmp_path, log_format="json"), SCHEMA)


def test_python_takes_the_names_of_the_file(tmp_path: Path) -> None:
    node, secret = address(), tmp_path / "secret"
    secret.write_text(SECRET)
    cluster = quorate.Cluster(0, [node], secret_file=secret, election_timeout="1s", max_guests=1)
    name = f"names-{free_port()}"
    with quorate.open(
        "shop", SCHEMA, cluster=cluster, folder=tmp_path / "data", memory="10MiB", share=name
    ) as db:
        assert db.statistics()["allowed_bytes"] < 10 << 20 and (tmp_path / "data/log").exists()
        quorate.attach(name).close()
        with quorate.visit(node, secret_file=secret):
            with pytest.raises(quorate.OpenError, match="max_guests is 1"):
                quorate.visit(node, secret=SECRET)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"memory": "1GiB", "segment_size_bytes": 1 << 30}, "or memory, not both"),
        ({"durable": "a", "folder": "b"}, "not both"),
        ({"folder": "a", "durability": 100}, "is neither sync nor a time"),
        ({"durability": "100ms"}, "Pass durable"),
        ({"max_guests": 1}, "Pass it to quorate.Cluster"),
        ({"backup_folder": "a"}, "Set it in the settings file"),
        ({"status": "127.0.0.1:1"}, "serve_status"),
    ],
)
def test_a_setting_is_kept_or_refused(options: dict[str, Any], words: str) -> None:
    with pytest.raises(quorate.ParameterError, match=words):
        quorate.open("shop", SCHEMA, **options)


def test_a_setting_stands_in_the_file_or_in_the_call(tmp_path: Path) -> None:
    file = settings(tmp_path, listen=address(), max_connections=1)
    with pytest.raises(quorate.ParameterError, match=r"line 4: max_connections: .* not both"):
        quorate.open_node(file, SCHEMA, max_connections=2)
    with quorate.open_node(file, SCHEMA) as db, db.transaction():
        with pytest.raises(quorate.BusyError, match="max_connections"):
            db.transaction()


def test_an_asynchronous_program_opens_the_file_too(tmp_path: Path) -> None:
    async def main() -> object:
        file = settings(tmp_path, listen=address())
        async with await quorate.aio.open_node(file, SCHEMA, procedures=[stock]) as db:
            return await db.call("stock", "tea"), await db.reload()

    assert asyncio.run(main()) == (1, [])


def test_a_program_without_logging_shows_an_operators_changes(tmp_path: Path) -> None:
    code = f"import quorate, sys; quorate.open_node(sys.argv[1]).add_node({address()!r}, 0)"
    ended = run_python("-c", code, settings(tmp_path, listen=address()))
    assert ended.returncode == 0 and "caller=the program" in ended.stderr, ended


def test_a_guest_may_do_what_its_secret_allows() -> None:
    node, reader = address(), "the secret of the readers"
    cluster = quorate.Cluster(0, [node], secret=SECRET, role_secrets={"reader": reader})
    with quorate.open("shop", SCHEMA, cluster=cluster):
        with quorate.visit(node, secret=SECRET) as guest:
            guest.sql("CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, x TEXT)")
        with quorate.visit(node, secret=reader) as guest:
            for statement in "INSERT INTO t (x) VALUES ('a')", "DROP TABLE t":
                with pytest.raises(quorate.DeniedError, match="has the role reader"):
                    guest.sql(statement)
            assert guest.sql("SELECT count(*) FROM t").scalar() == 0
