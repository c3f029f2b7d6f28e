"""Databases that run no SQL, but give scripted answers and follow the rules of transactions."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple
from uuid import UUID

from aedile_plugin.sql import ErrorKind, Row, _values
from componentize_py_types import Err
from wit_world.imports import sql as wit

if TYPE_CHECKING:
    from aedile_testing import FakeHost

_KEY_BYTES = 512
_STORED_BYTES = 16 << 10
_WRITE = re.compile(r"\s*(INSERT|UPDATE|DELETE)\b", re.IGNORECASE)


class Statement(NamedTuple):
    """A statement that the plugin sent."""

    text: str
    parameters: list[Any]


@dataclass
class _Transaction:
    key: str | None
    statements: list[Statement] = field(default_factory=list)
    failure: wit.SqlError | None = None


def _error(kind: ErrorKind, message: str) -> Err[wit.SqlError]:
    return Err(wit.SqlError(wit.SqlErrorKind[kind.upper().replace("-", "_")], message, None, None))


class FakeDatabase:
    """A statement without a scripted answer returns no rows and changes none.

    ``statements`` has all that were sent, and ``committed`` those of committed transactions and
    of ``autocommit``. ``keys`` has each committed key with its stored result.
    """

    def __init__(self, dialect: str) -> None:
        self.dialect = dialect
        self.statements: list[Statement] = []
        self.committed: list[Statement] = []
        self.keys: dict[str, bytes] = {}
        self._script: list[tuple[str, wit.ResultSet | wit.SqlError]] = []
        self._transaction: _Transaction | None = None
        self._used_keys: set[str] = set()

    def answer(self, fragment: str, rows: Sequence[Row] = (), changed: int = 0) -> None:
        """Answer the next statement that contains ``fragment``."""
        names = list(rows[0]) if rows else []
        uuids = {name for row in rows for name in names if isinstance(row[name], UUID)}
        columns = [wit.Column(name, "uuid" if name in uuids else "") for name in names]
        values = [_values.encode_all(map(row.get, names), lambda: self.dialect) for row in rows]
        self._script.append((fragment, wit.ResultSet(columns, values, changed)))

    def fail(
        self, fragment: str, kind: ErrorKind, sqlstate: str | None = None, code: int | None = None
    ) -> None:
        """Fail the next statement that contains ``fragment``, or the next ``BEGIN`` or ``COMMIT``.

        A commit that fails with ``outcome-unknown`` takes effect.
        """
        error = _error(kind, f"scripted error: {kind}").value
        error.sqlstate, error.code = sqlstate, code
        self._script.append((fragment, error))

    def end_session(self) -> None:
        """Do what the end of a tick does."""
        self._transaction = None
        self._used_keys.clear()

    def _take(self, matches: Callable[[str], bool]) -> wit.ResultSet | wit.SqlError:
        for index, (fragment, _) in enumerate(self._script):
            if matches(fragment):
                return self._script.pop(index)[1]
        return wit.ResultSet([], [], 0)

    def _open(self) -> _Transaction:
        if self._transaction is None:
            raise _error("invalid-argument", "no transaction is open on this database")
        if self._transaction.failure:
            raise Err(self._transaction.failure)
        return self._transaction

    def _expect_none(self) -> None:
        if self._transaction and self._open():
            raise _error("invalid-argument", "a transaction is open on this database")

    def _run(self, text: str, values: list[wit.Value], done: list[Statement]) -> wit.ResultSet:
        statement = Statement(text, list(map(_values.decode, values)))
        self.statements.append(statement)
        answer = self._take(lambda fragment: fragment in text)
        if isinstance(answer, wit.SqlError):
            raise Err(answer)
        done.append(statement)
        return answer

    def _query(self, text: str, values: list[wit.Value]) -> wit.ResultSet:
        if self._transaction:
            return self._execute(text, values)
        if _WRITE.match(text):
            raise _error("denied", "a write needs a transaction or autocommit")
        return self._run(text, values, [])

    def _execute(self, text: str, values: list[wit.Value]) -> wit.ResultSet:
        return self._run(text, values, self._open().statements)

    def _autocommit(self, text: str, values: list[wit.Value]) -> wit.ResultSet:
        self._expect_none()
        return self._run(text, values, self.committed)

    def _begin(self, key: str | None) -> wit.Start:
        self._expect_none()
        if key is not None and not 1 <= len(key.encode()) <= _KEY_BYTES:
            raise _error("invalid-argument", f"a key must have 1 to {_KEY_BYTES} bytes")
        if key in self._used_keys:
            raise _error("invalid-argument", "this tick has already used the key")
        if isinstance(answer := self._take(lambda fragment: fragment == "BEGIN"), wit.SqlError):
            raise Err(answer)
        if key in self.keys:
            self._used_keys.add(key)
            return wit.Start_Redundant(self.keys[key])
        self._transaction = _Transaction(key)
        return wit.Start_Started()

    def _commit(self, stored: bytes) -> None:
        try:
            transaction = self._open()
        finally:
            self._transaction = None
        key = transaction.key
        if key and len(stored) > _STORED_BYTES:
            raise _error("invalid-argument", f"a stored result can have {_STORED_BYTES} bytes")
        answer = self._take(lambda fragment: fragment == "COMMIT")
        if isinstance(answer, wit.ResultSet) or answer.kind == wit.SqlErrorKind.OUTCOME_UNKNOWN:
            self.committed += transaction.statements
            if key:
                self.keys[key] = stored
        if isinstance(answer, wit.SqlError):
            raise Err(answer)
        if key:
            self._used_keys.add(key)

    def _rollback(self) -> None:
        self._transaction = None


def functions(host: "FakeHost") -> dict[str, Callable[..., Any]]:
    """The host functions, by name."""

    def serve(method: Callable[..., Any]) -> Callable[..., Any]:
        def call(name: str, *arguments: Any) -> Any:
            if name not in host.databases:
                raise _error("unlisted-database", f"no database {name}; call host.add_database")
            database = host.databases[name]
            try:
                return method(database, *arguments)
            except Err as error:
                if database._transaction:
                    database._transaction.failure = error.value
                raise

        return call

    return {
        "sql.dialect": serve(lambda database: database.dialect),
        "sql.query": serve(FakeDatabase._query),
        "sql.begin": serve(FakeDatabase._begin),
        "sql.execute": serve(FakeDatabase._execute),
        "sql.commit": serve(FakeDatabase._commit),
        "sql.rollback": serve(FakeDatabase._rollback),
        "sql.autocommit": serve(FakeDatabase._autocommit),
    }
