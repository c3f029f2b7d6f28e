"""Writes a table's old rows to files, then deletes them."""

from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from hashlib import sha256
from json import dumps

from aedile_plugin import IDLE, Number, Plugin, Reject, Report, Text, bucket, fields, job, sql

# One host call carries at most 1 MiB by default.
FILE_BYTES = 512 << 10


@dataclass
class Config:
    database: str
    table: str
    key: str
    column: str
    days: int
    batch: int


def line_of(row: sql.Row) -> bytes:
    """A row as a line of JSON. Bytes are in hex, and other types that JSON lacks are text."""
    text = dumps(row, default=lambda value: value.hex() if isinstance(value, bytes) else str(value))
    return f"{text}\n".encode()


class Table:
    def __init__(self, config: Config) -> None:
        self.config = config
        self.db = sql.database(config.database)
        self.name = self.db.quote(*config.table.split("."))

    def oldest(self, cutoff: datetime) -> dict[object, bytes]:
        """The lines for one file, by key."""
        column = self.db.quote(self.config.column)
        rows = self.db.query(
            f"SELECT * FROM {self.name} WHERE {column} < {self.db.placeholders([cutoff])}"
            f" ORDER BY {column}, {self.db.quote(self.config.key)} LIMIT {self.config.batch}",
            cutoff,
        )
        lines: dict[object, bytes] = {}
        size = 0
        for row in rows:
            # MySQL compares a time with any number or text. On SQLite, the host checks the column.
            if not isinstance(row.get(self.config.column), date) and self.db.dialect() != "sqlite":
                raise Reject(f"the column {self.config.column} has a value that is not a time")
            key, line = row.get(self.config.key), line_of(row)
            if key is None or key in lines:
                raise self.not_a_key()
            size += len(line)
            if lines and size > FILE_BYTES:
                break
            lines[key] = line
        return lines

    def delete_unchanged(self, tx: sql.Transaction, lines: dict[object, bytes]) -> int:
        """Delete the rows that are still exactly as they were archived."""
        # A transaction on SQLite already excludes other writers.
        lock = "" if self.db.dialect() == "sqlite" else " FOR UPDATE"
        rows = tx.query(f"SELECT * {self.with_keys(list(lines))}{lock}", *lines)
        current = {row[self.config.key]: line_of(row) for row in rows}
        keys = [key for key, line in lines.items() if current.get(key) == line]
        deleted = tx.execute(f"DELETE {self.with_keys(keys)}", *keys) if keys else 0
        if deleted > len(keys):
            raise self.not_a_key()
        return deleted

    def with_keys(self, keys: list[object]) -> str:
        key = self.db.quote(self.config.key)
        return f"FROM {self.name} WHERE {key} IN ({self.db.placeholders(keys)})"

    def not_a_key(self) -> Reject:
        return Reject(f"the column {self.config.key} must be unique and not null")


class Maintenance(Plugin):
    def configure(self, json: str) -> Config:
        names = {"database": Text(), "table": Text(), "key": Text("id"), "column": Text()}
        config = fields(json, {**names, "days": Number(1, 36_500), "batch": Number(1, 5000, 500)})
        for name, value in config.items():
            if not value:
                raise ValueError(f"configuration: {name} is required")
        return Config(**config)

    def run(self, config: Config) -> Report:
        table = Table(config)
        lines = table.oldest(datetime.fromtimestamp(job.now() // 1000, UTC) - timedelta(config.days))
        if not lines:
            return IDLE
        contents = b"".join(lines.values())
        # Whoever writes this name again, even a former leader, writes the same bytes.
        bucket.put(f"{config.table}/{sha256(contents).hexdigest()}.jsonl", contents)
        # It needs no key, because a repeat finds nothing left to delete.
        deleted = table.db.transaction(lambda tx: table.delete_unchanged(tx, lines))
        summary = f"archived {len(lines)} rows and deleted {deleted}"
        return Report(summary, done=deleted, failed=0, more=deleted > 0)
