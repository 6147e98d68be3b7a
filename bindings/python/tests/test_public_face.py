"""What editors and ``help()`` show agrees with what the extension takes, returns and documents."""

from __future__ import annotations

import importlib
import inspect
import os
import pkgutil
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints, is_typeddict

import pytest
import quorate
import stub_docs
from conftest import SCHEMA
from kit import LIMIT, when
from quorate import aio, dbapi, options, status, zookeeper
from quorate.testing import LocalCluster

SRC = Path(__file__).parents[1] / "src"
#: Every word of the extension's sources that could be the name of an option.
TABLE = SRC.parents[2] / "cluster/src/params/table.rs"
SOURCES = [TABLE, SRC / "options.rs", SRC / "zookeeper/options.rs"]
WORDS = {word for file in SOURCES for word in re.findall(r"[a-z][a-z_]+", file.read_text())}
HERE = "127.0.0.1:0"
PEM = {"cert_file_pem": "a", "pkey_file_pem": "a", "ca_file_pem": "a"}
STORES = {"key_store": "a", "trust_store": "a"}


def open_node(**given: Any) -> None:
    quorate.open("typed", SCHEMA, cluster=quorate.Cluster(0, [HERE], **given))


#: For each class of options a call that takes them.
CALLS: dict[Any, Callable[[quorate.Database, Any], object]] = {
    options.OpenOptions: lambda _, given: quorate.open("typed", SCHEMA, **given),
    options.VisitOptions: lambda _, given: quorate.visit(HERE, **given),
    options.AttachOptions: lambda _, given: quorate.attach("typed", **given),
    options.ClusterOptions: lambda _, given: open_node(**given),
    options.TlsOptions: lambda _, given: open_node(tls=PEM | given),
    options.TreeOptions: lambda _, given: quorate.open("typed", SCHEMA, coordination=given),
    options.SessionOptions: lambda db, given: db.session(**given),
    options.SessionTls: lambda db, given: db.session(tls=STORES | given),
    options.ServerOptions: lambda db, given: db.serve_zookeeper(HERE, **{"admin": HERE} | given),
    options.ServerTls: lambda db, given: db.serve_zookeeper(HERE, tls=STORES | given),
}
#: The other arguments of these calls.
ARGUMENTS = {*"self name schema cluster durable folder coordination shared address".split()}
ARGUMENTS |= {"node_id", "nodes"}
#: For options that do not take just any text.
TEXTS = {"memory": "1GiB", "durability": "sync", "tls": "a-folder"}
TEXTS |= dict.fromkeys(["election_timeout", "accept_loss_after"], "1s")


def samples(hint: Any) -> list[Any]:
    """A value for each alternative of a type. Nested options have their own case in ``CALLS``."""
    origin, parts = get_origin(hint), get_args(hint)
    if origin in (Union, UnionType):
        return [value for part in parts for value in samples(part)]
    if origin is Literal:
        return list(parts)
    if origin in (Sequence, Iterable):
        return [samples(parts[0])]
    if origin is dict and get_origin(parts[0]) is Literal:
        return [dict.fromkeys(samples(parts[0]), value) for value in samples(parts[1])]
    if is_typeddict(hint) or hint is options.TieBreaker:
        return []
    plain: dict[Any, Any] = {
        int: 1,
        float: 0.5,
        bool: True,
        str: "digest",
        bytes: b"a",
        NoneType: None,
        type: Path,
    }
    plain |= {os.PathLike: Path("a"), Callable: print, tuple: ("digest", "a"), dict: {"a": "a"}}
    return [hint() if hint is quorate.Canceller else plain[origin or hint]]


@pytest.mark.parametrize("typed", CALLS, ids=lambda typed: typed.__name__)
def test_the_typed_options_are_those_that_the_extension_takes(
    typed: Any, tree_db: quorate.Database, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))  # for `secret=True`
    monkeypatch.chdir(tmp_path)
    Path("a").write_text("a" * 64)  # a key, and a secret
    Path("a-folder").mkdir()
    call, hints = CALLS[typed], get_type_hints(typed)

    def refusal(name: str, value: object) -> str:
        """The unknown option at the end keeps the call from starting anything."""
        with pytest.raises((quorate.ParameterError, TypeError)) as refused:
            call(tree_db, {name: value, "the_end": 0})
        return str(refused.value)

    names = WORDS - ARGUMENTS | {*hints}
    taken = {it for it in names if not re.search(rf"no parameter \W?{it}\b", refusal(it, object()))}
    assert taken == {*hints}
    for name, hint in hints.items():
        for value in samples(hint):
            if isinstance(value, str | Path) and name in TEXTS:
                value = type(value)(TEXTS[name])
            elif isinstance(value, str) and name.endswith("_file"):
                value = "a"
            assert "the_end" in refusal(name, value), (name, value)


def keywords(call: Any) -> dict[str, Any]:
    """The types of a function's keyword-only arguments, with those of its ``Unpack``."""
    call, found = inspect.unwrap(call), {}
    hints = get_type_hints(call)
    for name, parameter in inspect.signature(call).parameters.items():
        if parameter.kind is parameter.KEYWORD_ONLY:
            found[name] = hints[name]
        elif parameter.kind is parameter.VAR_KEYWORD:
            found |= get_type_hints(get_args(hints[name])[0])
    return found


def test_calls_that_pass_keywords_on_name_the_same_ones() -> None:
    for name, method in vars(aio.Database).items():
        if callable(method) and name[0] != "_" and name not in ("changes", "commit", "share"):
            assert keywords(method) == keywords(getattr(quorate.Database, name)), name
    for name in ("open", "restore", "visit", "attach"):
        assert keywords(getattr(aio, name)) == keywords(getattr(quorate, name)), name
    assert keywords(quorate.Cluster.__init__) == get_type_hints(options.ClusterOptions)
    assert keywords(zookeeper.connect) == keywords(quorate.Database.session)
    assert keywords(dbapi.connect).items() > keywords(quorate.open).items()
    assert keywords(dbapi.connect).items() > keywords(quorate.visit).items()
    assert keywords(dbapi.connect).items() > keywords(quorate.attach).items()


def conforms(value: Any, hint: Any) -> bool:
    origin, parts = get_origin(hint), get_args(hint)
    if is_typeddict(hint):
        hints = get_type_hints(hint)
        return {*value} == {*hints} and all(conforms(value[key], hints[key]) for key in hints)
    if origin in (Union, UnionType):
        return NoneType in parts if value is None else conforms(value, parts[0])
    if type(value) is not (origin or hint):
        return False
    if origin is tuple:
        return all(conforms(*pair) for pair in zip(value, parts, strict=True))
    items = value.values() if origin is dict else value if origin is list else ()
    return all(conforms(item, parts[-1]) for item in items)


def test_reports_have_the_typed_keys_and_values() -> None:
    with LocalCluster(2, SCHEMA) as cluster:
        db = cluster[0]
        db.run(lambda tx: tx.Line.insert(text="one"))
        well = when(db.status, lambda seen: all(it["health"] for it in seen["members"]))
        assert conforms(well, status.Status), well
        assert conforms(db.health(), status.Health)
        assert conforms(db.statistics(), status.Statistics)
        with quorate.visit(well["members"][0]["addr"], secret=True, timeout=LIMIT) as guest:
            assert conforms(guest.guest_status(), status.GuestStatus)
            assert conforms(guest.health(), status.Health)
        cluster.kill(1)
        broken = when(db.status, lambda seen: seen["problems"] and not seen["quorum"])
        assert conforms(broken, status.Status), broken
        assert conforms(db.recover(), status.Recovery)


def public_callables() -> Iterator[Any]:
    """The functions and methods that public modules export."""
    for found in [None, *pkgutil.walk_packages(quorate.__path__, "quorate.")]:
        name = "quorate" if found is None else found.name
        if "._" in name or ".contrib" in name:
            continue
        module = importlib.import_module(name)
        own = [key for key, it in vars(module).items() if getattr(it, "__module__", "") == name]
        for key in getattr(module, "__all__", own):
            value = getattr(module, key)
            members = inspect.getmembers(value) if inspect.isclass(value) else [("", value)]
            for member, function in members:
                if inspect.isfunction(function) and not re.match("_(?!_init__)", member or key):
                    yield function


def test_no_public_call_takes_untyped_options() -> None:
    untyped = {
        function.__qualname__
        for function in public_callables()
        for parameter in inspect.signature(function).parameters.values()
        if parameter.kind is parameter.VAR_KEYWORD and parameter.annotation in ("Any", Any)
    }
    # These pass the arguments of the program's own class or function on.
    assert untyped == {"Database.share", "Election.run", "ZookeeperClient.retry"}


def test_the_stub_has_the_docstrings_of_the_extension() -> None:
    stub = stub_docs.STUB.read_text()
    assert stub == stub_docs.documented(stub), "run `python tests/stub_docs.py`"


def test_the_package_names_no_page_that_is_not_installed_with_it() -> None:
    files = Path(quorate.__file__).parent.rglob("*.py*")
    sources = [file for file in files if file.suffix in (".py", ".pyi")]
    assert [file.name for file in sources if re.search(r"\w\.md\b", file.read_text())] == []
