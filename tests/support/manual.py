"""Writes to the sample cluster's database as its PicoMQ node would. See manual.sh."""

import sqlite3
import struct
import sys
import time

# Node 1, at an epoch above any that the sample or a restore has used.
NODE = struct.pack("<iq", 1, 2**50)
STREAM_EPOCH = 1
NO_OBJECT = 2**64 - 1
TRIM_STREAM = 3
PREPARE_OBJECT = 6
COMPACT = 8
REGISTER_NODE = 10
PUT_KV = 12
DELETE = 0


def append(database: sqlite3.Connection, kind: int, layout: str, *fields: int | bytes) -> None:
    """Appends a log row with one command."""
    sender = b"" if kind == PUT_KV else NODE
    row = struct.pack("<BIB", 0, 1, kind) + sender + struct.pack(f"<{layout}", *fields)
    database.execute(
        """INSERT INTO meta_log SELECT 1 + max(idx), ?
           FROM (SELECT idx FROM meta_log UNION SELECT applied_idx FROM meta_snapshot)""",
        [row],
    )


def main(path: str, *action: str) -> None:
    with sqlite3.connect(path, timeout=60) as database:
        append(database, REGISTER_NODE, "II", 0, 1)
        match action:
            case ["register"]:
                pass
            case ["trim", stream, offset]:
                append(database, TRIM_STREAM, "QqQ", int(stream), STREAM_EPOCH, int(offset))
            case ["compact-away", stream, source]:
                result = (NO_OBJECT, 0, int(stream), STREAM_EPOCH, 0, 0, 0)
                append(database, COMPACT, "qQQQqQQIIQIB", 0, *result, 1, int(source), 1, DELETE)
            case ["put", key, size]:
                layout = f"I{len(key)}sI{size}x"
                append(database, PUT_KV, layout, len(key), key.encode(), int(size))
            case ["abandon-upload"]:
                append(database, PREPARE_OBJECT, "Iqq", 1, 1, 0)
            case ["diverge-from", node]:
                # The record that an Aedile node leaves when a snapshot contradicts it.
                database.execute(
                    "INSERT INTO aedile_divergence VALUES (?, 64, 'streams', 'they differ', ?)",
                    [node, int(time.time() * 1000)],
                )
            case _:
                sys.exit(f"unknown action: {action}")


if __name__ == "__main__":
    main(*sys.argv[1:])
