"""Tells an object's own class from other classes of the same name.

An object's record lists the origin of each class with which ``Database.share`` was called. That
does not decide alone: a script is ``__main__`` in one process and has its name in another, classes
move between versions, and the first release recorded no origins. So there are degrees.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Iterable

from .._errors import UsageError
from .classes import Origin, SharedClass
from .stored import Record

#: Gives the names of the object's stored attributes, which takes decoding them.
Names = Callable[[], Collection[str]]


class Fit(enum.IntEnum):
    """The evidence that a class is an object's own."""

    NONE = 0
    #: It has the object's attributes, and its origin says nothing against it.
    ALIKE = 1
    #: It has the code of a class that has shared the object.
    SAME_CODE = 2
    #: It comes from a recorded file, which was imported under another name or run as a script.
    SAME_FILE = 3
    SAME_ORIGIN = 4


def may_share(shared: SharedClass, record: Record, names: Names) -> bool:
    """The caller of ``share`` says that this is the object's class, so less evidence is needed."""
    return bool(fit(shared, record, names)) or _resembles(shared, record, names)


def _resembles(shared: SharedClass, record: Record, names: Names) -> bool:
    """True if the class could be a version of the object's class, wherever it comes from."""
    if shared.is_named or shared.code in record.arguments:
        return True
    known = names() or [*record.methods, *record.properties]
    return not known or not shared.mentions.isdisjoint(known)


def fit(shared: SharedClass, record: Record, names: Names) -> Fit:
    own, origins = shared.origin, record.origins
    if shared.name != record.class_name:
        return Fit.NONE
    if own in origins and not own.is_script:  # many programs have a script called main.py
        return Fit.SAME_ORIGIN
    if not _resembles(shared, record, names):
        return Fit.NONE
    if any(_is_same_file(own, one) for one in origins):
        return Fit.SAME_FILE
    if shared.code in record.arguments:
        return Fit.SAME_CODE
    is_open = shared.is_named or own.is_script or not origins
    is_open |= any(one.is_script or one.module == own.module for one in origins)
    return Fit.ALIKE if is_open else Fit.NONE


def _is_same_file(one: Origin, other: Origin) -> bool:
    short, long = sorted((one.module, other.module), key=len)
    return one.name == other.name and f".{long}".endswith(f".{short}")


def choose(
    candidates: Iterable[SharedClass], record: Record, names: Names
) -> tuple[SharedClass | None, Fit]:
    """The class that fits best, and among equals the last."""
    fits = {shared: fit(shared, record, names) for shared in candidates}
    best = max(fits.values(), default=Fit.NONE)
    if best is Fit.NONE:
        return None, best
    *rivals, chosen = [shared for shared in fits if fits[shared] is best]
    for rival in rivals if best < Fit.SAME_FILE else ():
        if not (_is_same_file(rival.origin, chosen.origin) or (rival.is_named and chosen.is_named)):
            raise UsageError(
                f"nothing was run: the shared object's class could be {rival.origin} or "
                f"{chosen.origin}. Call db.share() once with the right class"
            )
    return chosen, best
