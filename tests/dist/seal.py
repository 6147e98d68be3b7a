"""Records that all of `dist` has passed, with which files, and on which commit."""

import os
import shutil
import sys
import time
from pathlib import Path

from tools import CACHE, OUT, ROOT, call

SUMS = OUT / "SHA256SUMS"
COMMIT = OUT / "COMMIT"
# Its date is the start of the last run. It lasts as long as that run's builds do.
BEGUN = CACHE / "begun"


def commit() -> str:
    """That of the checkout, with a mark if its files differ from it."""
    mark = " with changes" if call("git", "status", "--porcelain") else ""
    return call("git", "rev-parse", "HEAD").strip() + mark + "\n"


def edited_since_begun() -> list[Path]:
    begun = BEGUN.stat().st_mtime if BEGUN.exists() else time.time()
    names = call("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
    files = [ROOT / name for name in names.split("\0")]
    return [file for file in files if file.is_file() and file.stat().st_mtime > begun]


def begin() -> None:
    # The last run may have compiled a copy of the old text after the edit, and cargo goes by dates.
    for file in edited_since_begun():
        file.touch()
    CACHE.mkdir(parents=True, exist_ok=True)
    BEGUN.touch()
    shutil.rmtree(OUT, ignore_errors=True)
    OUT.mkdir(parents=True)
    COMMIT.write_text(commit())


def seal() -> None:
    if COMMIT.read_text() != commit() or edited_since_begun():
        sys.exit("the packages cannot be published: the checkout changed meanwhile. Run dist again")
    names = sorted(set(os.listdir(OUT)) - {SUMS.name})
    SUMS.write_text(call("sha256sum", *names, cwd=OUT))


if __name__ == "__main__":
    seal()
