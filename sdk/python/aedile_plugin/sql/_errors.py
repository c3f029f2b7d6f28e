"""The exception for a failed SQL call."""

from typing import Literal, cast

from componentize_py_types import Err
from wit_world.imports import sql as wit

ErrorKind = Literal[
    "unlisted-database",
    "invalid-argument",
    "statement",
    "constraint",
    "denied",
    "result-too-large",
    "conflict",
    "timeout",
    "unavailable",
    "outcome-unknown",
]


class Error(Exception):
    """A failed call. If it is not caught, the tick is retried if ``temporary``, or else rejected.

    ``code`` is MySQL's error number, or SQLite's extended result code.
    """

    def __init__(
        self, kind: ErrorKind, message: str, sqlstate: str | None = None, code: int | None = None
    ) -> None:
        super().__init__(f"{message} (SQLSTATE {sqlstate})" if sqlstate else message)
        self.kind = kind
        self.message = message
        self.sqlstate = sqlstate
        self.code = code

    @property
    def temporary(self) -> bool:
        """Whether another attempt may succeed."""
        return self.kind in ("conflict", "timeout", "unavailable", "outcome-unknown")

    @staticmethod
    def of(error: BaseException) -> "Error | None":
        """The SQL error in an exception of the SDK or of the bindings, if it has one."""
        if isinstance(error, Err) and isinstance(cause := error.value, wit.SqlError):
            kind = cast(ErrorKind, cause.kind.name.lower().replace("_", "-"))
            return Error(kind, cause.message, cause.sqlstate, cause.code)
        return error if isinstance(error, Error) else None


def invalid(message: str) -> Error:
    """The error for an argument that the SDK refuses."""
    return Error("invalid-argument", message)
