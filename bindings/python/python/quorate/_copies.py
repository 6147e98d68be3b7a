"""What a copy or a pickle of a ``Row`` becomes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ._errors import UnknownNameError, UsageError


class RowCopy:
    """The values of a row, which are read as the row's are. Pickles name this class and module."""

    __slots__ = ("__class_name", "__values")
    __class_name: str
    __values: dict[str, Any]

    def __init__(self, class_name: str, values: dict[str, Any]) -> None:
        object.__setattr__(self, "_RowCopy__class_name", class_name)
        object.__setattr__(self, "_RowCopy__values", values)

    def __getattr__(self, name: str) -> Any:
        return self[name]

    def __getitem__(self, name: str) -> Any:
        if name not in self.__values:
            known = ", ".join(self.__values)
            raise UnknownNameError(
                f"class {self.__class_name} has no field {name}. Its fields are {known}"
            )
        return self.__values[name]

    def __setattr__(self, name: str, value: object) -> None:
        raise UsageError(
            "nothing was changed: this is a read-only copy of a row. Look the record up in a "
            "transaction to change it"
        )

    @property
    def keys(self) -> Any:
        """The method for ``dict(row)`` and ``**row``, unless a field has this name."""
        return self.__values.get("keys", self.__values.keys)

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        return iter(self.__values.items())

    def __dir__(self) -> list[str]:
        return [*self.__values]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, RowCopy) and self.__reduce__() == other.__reduce__()

    def __reduce__(self) -> tuple[Any, ...]:
        return RowCopy, (self.__class_name, self.__values)

    def __repr__(self) -> str:
        return f"{self.__class_name}({', '.join(f'{name}={it!r}' for name, it in self)})"
