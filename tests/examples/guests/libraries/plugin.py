"""Runs `table.toml` through the SDK. tests/libraries.rs describes the inputs."""

import importlib
import json
import os
import random
import uuid
from secrets import token_hex

import rows
from aedile_plugin import IDLE, Plugin, Report, bucket, health, run, secrets
from aedile_plugin._http import exchange

# A generator that was used during the build must still be seeded again.
random.random()


def run_table(origin: str) -> str:
    results, warnings = [], []
    exchange.log = lambda _, text: warnings.append(text)
    for row in rows.results(origin, secrets.get):
        results.append(row | {"warnings": warnings.copy()})
        warnings.clear()
        exchange.warn.cache_clear()
    bucket.put("results.json", json.dumps(results).encode())
    return "ok"


class Maintenance(Plugin):
    def run(self, config: object) -> Report:
        match json.loads(run.input() or "null"):
            case None:
                return IDLE
            case "random":
                summary = f"{uuid.uuid4()} {random.random()} {token_hex(8)} {os.urandom(8).hex()}"
            case "health":
                summary = " ".join(job.name for job in health.jobs(None, 100))
            case "native":
                summary = importlib.import_module("_lzma").__name__
            case origin:
                summary = run_table(origin)
        return Report(summary, 1, 0, False)
