"""Starts Gunicorn, uWSGI and Celery as their users do."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

import pytest
from kit import LIMIT, Child

needs_servers = pytest.mark.skipif(
    sys.version_info >= (3, 14), reason="requirements-dev.txt has the servers for older Pythons"
)

_GUNICORN = "gunicorn {module}:app --bind {address} --workers {workers} --timeout 120"
# A reload closes each descriptor up to `--max-fd`; a debug build aborts if it notices that.
_UWSGI = (
    "pyuwsgi --module {module}:app --http-socket {address} --master --processes {workers}"
    " --enable-threads --need-app --disable-logging --max-fd 128"
)
COMMANDS = {
    "gunicorn": _GUNICORN,
    "preload": f"{_GUNICORN} --preload",
    "gevent": f"{_GUNICORN} -k gevent",
    "gevent-preload": f"{_GUNICORN} -k gevent --preload",
    "uwsgi": _UWSGI,
    "uwsgi-lazy": f"{_UWSGI} --lazy-apps",
    "celery": "celery --quiet --app {module}:tasks worker --concurrency {workers}",
}


class Server(Child):
    """Runs in ``folder``, and finds its owner in ``share`` there."""

    def __init__(self, kind: str, app: Path, address: str, workers: int, folder: Path) -> None:
        command = COMMANDS[kind].format(module=app.stem, address=address, workers=workers)
        program, *arguments = command.split()
        if program == "pyuwsgi":  # its reload would leave the virtual environment
            arguments += ["--binary-path", sys.executable]
        env = environment(folder)
        env["PYTHONPATH"] = f"{app.parent}:{env.get('PYTHONPATH', '')}"
        path = Path(sys.executable).with_name(program)
        super().__init__(path, *arguments, cwd=folder, env=env, stdout=None, process_group=0)

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)


def environment(folder: Path) -> dict[str, Any]:
    """Gunicorn keeps a socket in the last two."""
    own = {"QUORATE_SHARE_DIR": folder / "share", "HOME": folder, "XDG_RUNTIME_DIR": folder}
    return {**os.environ, **own}


def ask(address: str, path: str, method: str = "GET") -> bytes:
    with urlopen(Request(f"http://{address}{path}", method=method), timeout=LIMIT) as answer:
        return bytes(answer.read())
