"""The ``quorate`` command: ``quorate status ...``, or ``python -m quorate status ...``."""

from __future__ import annotations

import signal
import sys

from ._native import command


def main() -> int:
    """Runs the command with this process's arguments and returns its exit status."""
    # Python's own handler would defer Ctrl-C until the command returns.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    # Python ignores this signal. A handler has the same effect, and no program inherits it.
    signal.signal(signal.SIGXFSZ, lambda *_: None)
    # The demo starts its nodes as further processes. With -P they cannot mistake a file in the
    # current folder for this package.
    again = [sys.executable, "-P", "-m", "quorate"]
    return command(["quorate", *sys.argv[1:]], again)


if __name__ == "__main__":
    sys.exit(main())
