"""The column types that the dialect ``quorate://`` adds to those of SQLAlchemy 2."""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Self

# Tools such as pydoc import every module of a package, so this one must import without SQLAlchemy.
try:
    from sqlalchemy import types
except ModuleNotFoundError:

    def __getattr__(name: str) -> Any:
        if name != "DecimalText":
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        raise ModuleNotFoundError(
            "DecimalText needs SQLAlchemy. Run pip install 'quorate-db[sqlalchemy]'",
            name="sqlalchemy",
        )

else:
    __all__ = ["DecimalText"]

    class DecimalText(types.Numeric[Decimal]):
        """A ``DECIMAL_TEXT`` column, which takes and returns ``Decimal`` and keeps every digit.

        It has no precision and no scale, so a value is not rounded when it is stored. A
        reflected ``decimal`` column has this type. For models that other databases use too,
        write ``Numeric(10, 2).with_variant(DecimalText(), "quorate")``.
        """

        __visit_name__ = "DECIMAL_TEXT"

        def __init__(self) -> None:
            super().__init__()

        def bind_processor(self, dialect: Any) -> Any:
            """Passes integers and text as ``Decimal``, where ``Numeric`` would make floats."""

            def stored(value: Any) -> Decimal | float | None:
                if value is None:
                    return None
                return Decimal(value) if isinstance(value, Decimal | int | str) else float(value)

            return stored

        def result_processor(self, dialect: Any, coltype: object) -> Any:
            """Returns a ``Decimal`` also for an expression that gives text or another number."""
            return lambda it: it if it is None or isinstance(it, Decimal) else Decimal(str(it))

        def copy(self, **options: object) -> Self:
            """Another instance of this type."""
            return super().copy(**options)

        def adapt(self, cls: Any, **options: object) -> Any:
            """This type as an instance of ``cls``, which takes the ``options``."""
            return super().adapt(cls, **options)
