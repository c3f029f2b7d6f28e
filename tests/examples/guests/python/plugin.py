"""The contract guest in Python. tests/contract.rs describes the cases."""

import logging
import os
import random
import socket
import sys
import time
import uuid
from collections import Counter
from datetime import datetime

import packages
from aedile_plugin import Number, Plugin, Reject, Report, Retry, Text, fields, get_json, run
from componentize_py_types import Err
from wit_world.imports import bucket, commands, http, labeled_metrics, streams, uploads, versions

logging.basicConfig(level=logging.INFO, format="%(message)s")


def crash() -> None:
    raise KeyError("boom")


def capabilities() -> str:
    labeled_metrics.count("calls", [labeled_metrics.Label("a", "b")], 1)
    kinds = []
    for function, *arguments in [
        (streams.extents, 0, None, 1),
        (streams.delete, ["/name"]),
        (bucket.delete, "file"),
        (http.send, http.Request("GET", "http://127.0.0.1/", [], b"", 0)),
        (uploads.scan, None, 1),
        (versions.scan, None, 1),
    ]:
        try:
            function(*arguments)
        except Err as error:
            kinds.append(error.value.kind.name.lower())
    return " ".join(kinds)


def run_case(case: str) -> str:
    match case:
        case "retry":
            raise Retry("later", 1500)
        case "reject":
            raise Reject("never")
        case "crash":
            print("before")
            crash()
        case "exit":
            sys.exit(3)
        case "print":
            print("straße", 1)
            logging.getLogger(__name__).error("logged")
            print("warning", file=sys.stderr)
            print("last", end="")
        case "flood":
            for _ in range(1000):
                print("x" * 68)
            crash()
        case "library":
            assert Counter("aab").most_common(1) == [("a", 2)]
            assert uuid.uuid5(uuid.NAMESPACE_DNS, "a").version == 5
            assert "ß".encode("utf-16-be") == b"\0\xdf"
            return f"{datetime.strptime('29 Feb 2024 +0000', '%d %b %Y %z'):%Y-%m-%d} {1.5:.2f}"
        case "time":
            return str(int(time.time()))
        case "random":
            return f"{random.random()} {uuid.uuid4()}"
        case "nap":
            time.sleep(0.05)
        case "sleep":
            time.sleep(3600)
        case "sandbox":
            assert "PATH" not in os.environ
            for attempt in (os.listdir, socket.socket):
                try:
                    attempt()
                except OSError:
                    continue
                return f"{attempt} succeeded"
        case "run":
            info = run.current()
            return f"{info.id} {info.trigger.name.lower()} {info.scheduled_at or -1}"
        case "host-error":
            commands.expire_reservations()
        case "bucket":
            if bucket.get("file", 0, 100) is None:
                bucket.put("file", b"\0\xff")
        case "capabilities":
            return capabilities()
        case "ungranted":
            get_json("key")
        case "outside":
            bucket.put("../file", b"")
        case _ if case.startswith("package-"):
            return packages.use(case.removeprefix("package-"))
    return "ok"


class Maintenance(Plugin):
    def configure(self, json: str) -> str:
        case = fields(json, {"case": Text(""), "top": Number(1, 100)})["case"]
        if case == "crash-in-configure":
            crash()
        return str(case)

    def run(self, config: str) -> Report:
        return Report(run_case(config), 0, 0, False)
