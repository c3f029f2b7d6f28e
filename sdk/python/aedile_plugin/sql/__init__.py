"""SQL on the databases that the operator lists for the plugin.

    db = sql.database("app")
    rows = db.query("SELECT id FROM accounts WHERE seen < $1 LIMIT 500", cutoff)
    charged = db.transaction(lambda tx: tx.execute("UPDATE …"), once=run.current().id)

Placeholders are the database's own: ``$1`` on PostgreSQL, ``?`` on MySQL, and either on SQLite.
"""

import contextlib
import inspect
from collections.abc import Callable, Sized
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from componentize_py_types import Err
from wit_world.imports import sql as _wit

from .. import _host
from . import _stored, _values
from ._errors import Error, ErrorKind, invalid
from ._values import Json, Row, Rows

__all__ = [
    "Database",
    "Error",
    "ErrorKind",
    "Json",
    "Outcome",
    "Row",
    "Rows",
    "Transaction",
    "database",
]

_Result = TypeVar("_Result")
# Not None, so that a key which is None by mistake is an error.
_NO_KEY: Any = object()


@dataclass(frozen=True)
class Outcome(Generic[_Result]):
    """The result of a keyed transaction. If ``redundant``, it comes from an earlier commit."""

    value: _Result
    redundant: bool


class Database:
    """A database, known by its name. The host connects when it is first used."""

    def __init__(self, name: str) -> None:
        self.name = _values.text(name, "a database's name")

    def query(self, statement: str, *parameters: object) -> Rows:
        """Read rows. Needs the grant ``sql.query``."""
        return self._run("query", statement, parameters)

    def transaction(
        self, body: Callable[["Transaction"], _Result], *, once: str = _NO_KEY
    ) -> _Result:
        """Call ``body`` in a transaction, which commits if it returns and rolls back if it raises.

        If the key ``once`` has been committed before, return the first result instead.
        Needs the grant ``sql.execute``.
        """
        if once is not _NO_KEY:
            return self.once(once, body).value
        self._call("begin", None)
        return self._complete(body, store=lambda _result: b"")

    def once(self, key: str, body: Callable[["Transaction"], _Result]) -> Outcome[_Result]:
        """Like ``transaction(body, once=key)``, but also tell whether it was redundant."""
        start = self._call("begin", _values.text(key, "a transaction's key"))
        if isinstance(start, _wit.Start_Redundant):
            return Outcome(_stored.load(start.value), redundant=True)
        return Outcome(self._complete(body, _stored.dump), redundant=False)

    def autocommit(self, statement: str, *parameters: object) -> Rows:
        """Run a statement outside a transaction, at least once. Needs the grant ``sql.execute``."""
        return self._run("autocommit", statement, parameters)

    def dialect(self) -> str:
        """``postgres``, ``mysql`` or ``sqlite``. Needs the grant ``sql.query``."""
        return str(self._call("dialect"))

    def quote(self, name: str, *more: str) -> str:
        """Quote an identifier, or the parts of a qualified one. Needs the grant ``sql.query``."""
        parts = [_values.text(part, "an identifier") for part in (name, *more)]
        if any(not part or "\0" in part for part in parts):
            raise invalid("an identifier cannot be empty or contain a NUL character")
        # SQLite can take an unknown name in double quotes for a string.
        mark = '"' if self.dialect() == "postgres" else "`"
        return ".".join(mark + part.replace(mark, mark * 2) + mark for part in parts)

    def placeholders(self, values: Sized, first: int = 1) -> str:
        """A placeholder for each value, for ``IN (…)``. Needs the grant ``sql.query``.

        ``first`` is the position of the first value among the statement's parameters.
        """
        if len(values) == 0:
            raise invalid("SQL has no empty list; skip the statement if there are no values")
        if self.dialect() != "postgres":
            return ", ".join("?" * len(values))
        return ", ".join(f"${first + index}" for index in range(len(values)))

    def _complete(
        self, body: Callable[["Transaction"], _Result], store: Callable[[_Result], bytes]
    ) -> _Result:
        transaction = Transaction(self)
        try:
            result = body(transaction)
            if inspect.isawaitable(result) or inspect.isgenerator(result):
                raise invalid("a transaction's function cannot be async or a generator")
            transaction._check()
            stored = store(result)
        except BaseException:
            # The first error is the cause, and the end of the tick rolls back in any case.
            with contextlib.suppress(Error):
                self._call("rollback")
            raise
        finally:
            transaction._failure = invalid("the transaction has ended")
        self._call("commit", stored)
        return result

    def _run(self, function: str, statement: str, parameters: tuple[object, ...]) -> Rows:
        values = _values.encode_all(parameters, self.dialect)
        return _values.rows(self._call(function, _values.text(statement, "a statement"), values))

    def _call(self, function: str, *arguments: object) -> Any:
        try:
            return _host.function("sql", function)(self.name, *arguments)
        except Err as error:
            raise Error.of(error) or error from None


class Transaction:
    """An open transaction. After an error it cannot commit, even if the error is caught."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._failure: Error | None = None

    def execute(self, statement: str, *parameters: object) -> int:
        """Run a statement, and return the number of rows that it changed."""
        return self._run("execute", statement, parameters).changed

    def query(self, statement: str, *parameters: object) -> Rows:
        """Return the rows of a query, or of a write with ``RETURNING``.

        Without the grant ``sql.query``, a dry run gets no rows.
        """
        return self._run("query" if hasattr(_wit, "query") else "execute", statement, parameters)

    def _check(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _run(self, function: str, statement: str, parameters: tuple[object, ...]) -> Rows:
        self._check()
        try:
            return self._database._run(function, statement, parameters)
        except Error as error:
            # The host does not learn of a parameter that the SDK has refused.
            self._failure = error
            raise


def database(name: str) -> Database:
    """The database that the nodes list under this name."""
    return Database(name)
