"""Checks the site that `mkdocs build` has left in target/site."""

import ast
import json
import os
import re
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest

from pages import DOCS, FENCE, ROOT, anchor, plain_fence

SITE = ROOT / "target/site"
PACKAGE = ROOT / "bindings/python/python/quorate"
MODULES = sorted(path for path in PACKAGE.glob("[a-z]*") if path.suffix in ("", ".py"))


class Html(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.ids: set[str] = set()
        self.links: set[str] = set()
        self.resources: set[str] = set()

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.ids.add(value)
            elif value and name in ("href", "src"):
                (self.links if tag == "a" else self.resources).add(value)


@cache
def parsed(path: Path) -> Html:
    html = Html()
    html.feed(path.read_text(encoding="utf-8"))
    return html


@pytest.fixture(scope="module")
def pages() -> list[Path]:
    """All but rustdoc's, and the error page, whose links need a server."""
    found = [page for page in SITE.rglob("*.html") if not page.is_relative_to(SITE / "rust")]
    assert found, "build the site first"
    return [page for page in found if page.name != "404.html"]


def is_dead(page: Path, link: str) -> bool:
    url = urlsplit(link)
    if url.scheme:
        return False
    target = Path(os.path.normpath(page.parent / unquote(url.path))) if url.path else page
    if not target.is_relative_to(SITE) or not target.is_file():
        return True
    return bool(url.fragment) and unquote(url.fragment) not in parsed(target).ids


def test_no_local_link_is_dead(pages: list[Path]) -> None:
    links = [(page, link) for page in pages for link in parsed(page).links | parsed(page).resources]
    dead = {Path(link).name: page.name for page, link in links if is_dead(page, link)}
    assert not dead, str(dead)


def test_nothing_is_loaded_from_another_host(pages: list[Path]) -> None:
    for page in [*pages, SITE / "rust/quorate/index.html"]:
        assert [url for url in parsed(page).resources if urlsplit(url).netloc] == [], page
    for style in SITE.rglob("*.css"):
        assert not re.search(rb"""(url\(|@import )["']?(https?:)?//""", style.read_bytes()), style


def test_no_markup_is_left_as_text(pages: list[Path]) -> None:
    left = {}
    for page in pages:
        prose = re.sub(r"(?s)<(code|script)\b.*?</\1>", "", page.read_text(encoding="utf-8"))
        if found := re.findall(r"(?m)(?:``|\| ---|::</p>|:::|&gt;&gt;&gt;|\]\(|^- ).*", prose):
            left[page] = found
    assert left == {}


def test_the_offline_search_has_the_key_terms() -> None:
    script = (SITE / "search/search_index.js").read_text(encoding="utf-8")
    entries = json.loads(script.partition("=")[2])["docs"]
    for title in ("Table.insert_many", "Database::transact", "NoQuorumError"):
        places = [entry["location"] for entry in entries if title in entry["title"]]
        assert places and not is_dead(SITE / "index.html", places[0]), title
    for term in ("Raft", "ACID", "MVCC", "etcd", "systemd", "data directory"):
        assert any(term in entry["text"] for entry in entries), term


def public_names(module: Path) -> list[str]:
    body = ast.parse((module / "__init__.py" if module.is_dir() else module).read_bytes()).body
    for node in body:
        if isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "__all__":
            return list(ast.literal_eval(node.value))
    kinds = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    return [node.name for node in body if isinstance(node, kinds) and node.name[0] != "_"]


@pytest.mark.parametrize("module", [PACKAGE, *MODULES], ids=lambda path: path.stem)
def test_every_public_name_has_an_entry(module: Path) -> None:
    prefix = "quorate" if module == PACKAGE else f"quorate.{module.stem}"
    ids = parsed(SITE / f"reference/python/{module.stem}.html").ids
    # The package's modules have pages of their own; deeper ones are re-exported by their parents.
    names = set(public_names(module)) - {path.stem for path in module.glob("*")}
    names.discard("T")  # mkdocs.yml leaves type variables out
    assert {name for name in names if f"{prefix}.{name}" not in ids} == set()


def test_the_first_page_lists_all_pages() -> None:
    index = (DOCS / "index.md").read_text(encoding="utf-8")
    assert [p for p in DOCS.glob("*/*.md") if f"({p.relative_to(DOCS)})" not in index] == []


def test_the_performance_page_links_to_copies_of_the_tables() -> None:
    tables = (ROOT / "benches/results").glob("*.md")
    wanted = {f"../repository/benches/results/{page.stem}.html" for page in tables}
    assert wanted and wanted <= parsed(SITE / "internals/performance.html").links


def test_anchors_are_those_of_github() -> None:
    assert anchor("A node's --log_file, or -", "-") == "a-nodes---log_file-or--"


def test_only_rust_loses_its_hidden_lines() -> None:
    shell = "```sh\n# a comment\n```\n"
    rust = "```rust,no_run\n# fn main() {\n#[test]\n#\n    # }\n```\n"
    assert FENCE.sub(plain_fence, shell + rust) == shell + "```rust\n#[test]\n```\n"
