"""Shared objects: Python objects whose attributes are kept in the database.

A read runs on a cached copy (``replica``), which is checked against the log index at each use. A
change runs in the leader's procedure (``runner``). If the leader lacks the caller's version of the
class, the caller runs the method and sends a compare-and-set; if the caller lacks the class too,
the call goes through the ``mailbox``. ``template`` decides which attributes are stored,
``results`` which values refuse changes, and ``origins`` which class is the object's own.
``layout`` divides a large object into records.
"""

from .classes import reads, shared, value
from .directory import TIMEOUT, Directory
from .link import Link
from .proxy import Interface, interface
from .results import detached
from .runner import PROCEDURE, Runner
from .values import UnknownValue

__all__ = [
    "PROCEDURE",
    "TIMEOUT",
    "Directory",
    "Interface",
    "Link",
    "Runner",
    "UnknownValue",
    "detached",
    "interface",
    "reads",
    "shared",
    "value",
]
