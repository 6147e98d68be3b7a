"""The names of the freshnesses."""

from typing import Literal, TypeAlias

Freshness: TypeAlias = Literal["local", "current", "linearizable"]


class _Unnamed(str):
    __slots__ = ()


#: The default of ``Database.shared``, whose signature was released with "local". It stands for the
#: database's default, which a "local" that the caller gives overrides.
UNNAMED: str = _Unnamed("local")
