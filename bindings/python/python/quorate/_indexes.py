"""Indexes as attributes of a dataclass or pydantic model, so that checkers know their keys."""

from __future__ import annotations

from decimal import Decimal
from typing import TYPE_CHECKING, Any, ForwardRef, Generic, Literal, TypeVar, get_args, get_origin

from ._classes import Kind, is_class, kind_of, members
from ._errors import ParameterError
from ._extra_kinds import constrained

T = TypeVar("T")
K = TypeVar("K")

if TYPE_CHECKING:

    class _Attribute: ...

else:
    _Attribute = property  # pydantic takes any other attribute for a field without a type


class Index(_Attribute, Generic[K]):
    """An index, as an attribute of a dataclass or pydantic model. Its parameter is the type of its
    key: a tuple if it has several fields.

    A part is a field's name, which ``desc`` or ``nocase`` may follow as in a schema. A ``"tree"``
    has an order, and a ``"hash"`` only finds whole keys.

    >>> from dataclasses import dataclass
    >>> @dataclass
    ... class Flight:
    ...     number: str
    ...     gate: int
    ...     by_number = Index[str]("number", unique=True)
    ...     by_gate = Index[tuple[int, str]]("gate", "number desc")
    >>> Flight.by_gate
    <quorate.Index Flight.by_gate>
    """

    __module__ = "quorate"

    def __init__(
        self, *parts: str, unique: bool = False, kind: Literal["tree", "hash"] = "tree"
    ) -> None:
        if not parts or not all(isinstance(part, str) and part.split() for part in parts):
            raise ParameterError('an Index needs the names of its fields, as in Index[str]("name")')
        if kind not in ("tree", "hash"):
            raise ParameterError(
                f'the kind of an Index must be "tree" or "hash". Declare a {kind!r} index in '
                "__indexes__"
            )
        self._parts = parts
        self._declared = f"{'unique ' if unique else ''}{kind}<{', '.join(parts)}>"
        self._name = ""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, record: object, owner: type[T]) -> IndexOf[T, K]:
        return IndexOf(owner, self)


class IndexOf(Generic[T, K]):
    """An ``Index`` together with its class, as ``Transaction.table`` takes it."""

    __slots__ = ("owner", "index", "name")

    def __init__(self, owner: type[T], index: Index[K]) -> None:
        self.owner = owner
        self.index = index
        self.name = index._name

    def kinds(self) -> list[Kind]:
        """The type of each part of the key."""
        return [self._kind(part.split()[0]) for part in self.index._parts]

    def _kind(self, path: str) -> Kind:
        kind = Kind(self.owner)
        for name in path.split("."):
            fields = members(kind.base) if is_class(kind.base) else {}
            if name not in fields:
                raise ParameterError(
                    f"{self._place} refers to {path}, which is not a field. The fields are "
                    f"{', '.join(fields or members(self.owner))}"
                )
            kind = fields[name].kind.item or fields[name].kind
        return kind

    def declaration(self) -> str:
        """The index in schema syntax, once its key is checked against its fields."""
        kinds = self.kinds()
        for part, kind in zip(self.index._parts, kinds, strict=True):
            if kind.base is dict:
                raise ParameterError(
                    f"{self._place} cannot include {part}: a dict is stored as text, which "
                    "compares differently. Index an int or str field instead"
                )
            if kind.base is Decimal and kind.text == "string":
                raise ParameterError(
                    f"{self._place} cannot include {part}: a Decimal is stored as text, which "
                    'compares differently. Declare the field as Annotated[Decimal, "decimal"]'
                )
        for key in get_args(getattr(self.index, "__orig_class__", None)):
            if not self._fits(key, kinds):
                names = ", ".join(getattr(it.base, "__name__", str(it.base)) for it in kinds)
                wanted = names if len(kinds) == 1 else f"tuple[{names}]"
                raise ParameterError(
                    f"{self._place} has the wrong key type. Declare it as Index[{wanted}]"
                )
        return f"{self.index._declared} {self.name}"

    def _fits(self, key: Any, kinds: list[Kind]) -> bool:
        if key is Any or isinstance(key, ForwardRef):
            return True
        if len(kinds) > 1:
            parts = get_args(key) if get_origin(key) is tuple else ()
            pairs = zip(parts, kinds, strict=False)
            return len(parts) == len(kinds) and all(self._fits(it, [kind]) for it, kind in pairs)
        if isinstance(key, str):
            return True
        base = kind_of(key, self._place, "string").base
        return kinds[0].base in (base, constrained(base))

    @property
    def _place(self) -> str:
        return f"the index {self.owner.__name__}.{self.name}"

    def __repr__(self) -> str:
        return f"<quorate.Index {self.owner.__name__}.{self.name}>"


def declared_in(cls: type) -> list[IndexOf[Any, Any]]:
    """The indexes of a class and of its bases."""
    attributes = {name: it for base in reversed(cls.__mro__) for name, it in vars(base).items()}
    return [IndexOf(cls, it) for it in attributes.values() if isinstance(it, Index)]
