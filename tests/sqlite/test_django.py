"""A new Django project migrates and tests itself, and Chromium uses its admin under gunicorn."""

import os
import re
import shutil
import socket
import sqlite3
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Page, sync_playwright
from quorate.testing import LocalCluster

from conftest import SECRET, SOURCES, dump, dump_of_all
from kit import run_python

SETTINGS = """
import quorate.sqlite
quorate.sqlite.register()
DATABASES["default"].update(NAME={name!r}, OPTIONS=dict(transaction_mode="IMMEDIATE", timeout=20))
"""
STATIC = """
from django.contrib.staticfiles.handlers import StaticFilesHandler
application = StaticFilesHandler(application)
"""
TEST = """
from django.contrib.auth.models import User
from django.test import TestCase
class Users(TestCase):
    def test_the_real_data_is_out_of_reach(self):
        self.assertEqual(User.objects.count(), 0)
"""
OFFLINE = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
ENVIRONMENT = dict(os.environ, QUORATE_SECRET=SECRET, DJANGO_SUPERUSER_PASSWORD="only a test")


def manage(folder: Path, *arguments: str) -> str:
    ended = run_python("manage.py", *arguments, cwd=folder, env=ENVIRONMENT, timeout=300)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@contextmanager
def served(folder: Path) -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as port:
        options = f"--preload --workers=2 --threads=4 --bind=fd://{port.fileno()}"
        options += " --no-control-socket --graceful-timeout=2 --log-level=warning"
        command = [sys.executable, "-m", "gunicorn", *options.split(), "shop.wsgi"]
        server = subprocess.Popen(command, cwd=folder, env=ENVIRONMENT, pass_fds=[port.fileno()])
        try:
            yield f"http://127.0.0.1:{port.getsockname()[1]}/admin"
        finally:
            server.terminate()
            server.wait()


def administer(page: Page, admin: str) -> Iterator[str]:
    """Gives the page's text after each form."""

    def submit(path: str, **fields: str) -> str:
        page.goto(f"{admin}/{path}")
        for name, value in fields.items():
            page.fill(f"#id_{name}", value)
        with page.expect_navigation():
            page.locator("#content input[type=submit]").first.click()
        return page.inner_text("body")

    yield submit("", username="ada", password=ENVIRONMENT["DJANGO_SUPERUSER_PASSWORD"])
    for name in "cooks", "waiters", "cooks":
        yield submit("auth/group/add/", name=name)
    yield submit("auth/group/1/change/", name="bakers")
    yield submit("auth/group/2/delete/")


def story(folder: Path, name: str, page: Page) -> list[str]:
    folder.mkdir()
    run_python("-m", "django", "startproject", "shop", folder, check=True)
    for file, text in ("settings", SETTINGS.format(name=name)), ("wsgi", STATIC), ("tests", TEST):
        with (folder / f"shop/{file}.py").open("a") as source:
            source.write(text)
    commands = ["migrate", "createsuperuser --noinput --username=ada --email=a@example.org", "test"]
    said = [manage(folder, *command.split()) for command in commands]
    with served(folder) as admin:
        return [*said, *administer(page, admin)]


def without_chance(lines: list[str]) -> list[str]:
    """Leaves out times, salted passwords and sessions' keys."""
    chance = r"""'\d{4}-\d\d-[^']*'|'pbkdf2[^']*'|(?<="django_session" VALUES).*"""
    return [re.sub(chance, "?", line) for line in lines]


def test_migrate_and_admin(nodes: LocalCluster, tmp_path: Path) -> None:
    file, uri = tmp_path / "plain.db", f"file:app?vfs=quorate&node={nodes._addresses[1]}"
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=OFFLINE)
        plain = story(tmp_path / "plain", str(file), browser.new_page())
        ours = story(tmp_path / "ours", uri, page := browser.new_page())
        page.screenshot(path=SOURCES.parent / "sqlite-admin.png")
    assert ours == plain
    assert ours[0].count("... OK") == 18
    assert "“waiters” was deleted successfully" in ours[-1]
    assert without_chance(dump_of_all(nodes, "app")) == without_chance(dump(sqlite3.connect(file)))
