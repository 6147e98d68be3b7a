"""The commands on the manual's pages print what the pages show."""

from pathlib import Path

import pytest

import transcripts
from kit import started

DOCS = Path(__file__).resolve().parents[2] / "docs"
SESSIONS = {
    f"{page.stem}-{name}": steps
    for page in sorted(DOCS.rglob("*.md"))
    if "<!-- session " in page.read_text()
    for name, steps in transcripts.sessions(page).items()
}


@pytest.mark.parametrize("name", SESSIONS)
def test_a_session_of_the_manual(name, site):
    assert SESSIONS[name]
    started(transcripts.follow, SESSIONS[name], site.folder, site.environment).result()


@pytest.mark.parametrize(
    "console",
    ["$ echo yes\nno\n", "$ false\n", "$ echo yes; false\nyes\n", "$ echo one two\none\n"],
)
def test_a_page_that_shows_something_else_fails(console, site):
    page = site.folder / "page.md"
    page.write_text(f"<!-- session wrong -->\n```console\n{console}```\n")
    steps = transcripts.sessions(page)["wrong"]
    with pytest.raises(TimeoutError):
        started(transcripts.follow, steps, site.folder, site.environment).result()
