"""The ways to fork that the programs of test_forks.py name in their arguments. Import this before
quorate, which looks for uWSGI when it is imported."""

import ctypes
import os
import sys
from collections.abc import Callable
from types import ModuleType

FORKS: dict[str, Callable[[], int]] = {
    "python": os.fork,
    "c": ctypes.PyDLL(None).fork,  # keeps the interpreter's lock
    "uwsgi": ctypes.CDLL(None).fork,  # releases it before and takes it after, as uWSGI's master
}

if "uwsgi" in sys.argv[1:]:
    sys.modules["uwsgi"] = ModuleType("uwsgi")
    vars(sys.modules["uwsgi"])["opt"] = {}
