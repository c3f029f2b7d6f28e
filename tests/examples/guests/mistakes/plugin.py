"""Runs the case that its input names. Without a name, it lists them. tests/mistakes.rs has the rules."""

import contextlib
import json
import locale
import os
import warnings
from collections.abc import Callable

from aedile_plugin import IDLE, Plugin, Report, run, sql

kept: list[object] = []
warnings.simplefilter("ignore")


async def send(_argument: object = None) -> None:
    pass


def in_a_cycle() -> None:
    cycle: list[object] = [send()]
    cycle.append(cycle)


def async_entry_point(name: str) -> type:
    return type("Other", (Plugin,), {name: send})


def driven() -> None:
    with contextlib.suppress(StopIteration):
        send().send(None)


CASES: dict[str, dict[str, Callable[[], object]]] = {
    "lost": {},
    "refused": {
        "dropped": send,
        "kept": lambda: kept.append(send()),
        "cycle": in_a_cycle,
        "tick": lambda: async_entry_point("tick"),
        "configure": lambda: async_entry_point("configure"),
        "transaction": lambda: sql.database("app").transaction(send),
        "locale": lambda: locale.setlocale(locale.LC_ALL, "de_DE.UTF-8"),
        "zone": lambda: os.environ.update(TZ="Asia/Tokyo"),
    },
    "ordinary": {
        "paused": lambda: run.pause(f"after {run.totals().done} items"),
        "driven": driven,
        "closed": lambda: send().close(),
        "warning": lambda: warnings.warn("other", RuntimeWarning, stacklevel=1),
        "default_locale": lambda: locale.setlocale(locale.LC_ALL, ""),
        "restored_locale": lambda: locale.setlocale(locale.LC_ALL, locale.setlocale(locale.LC_ALL)),
        "utc": lambda: os.environ.update(TZ="UTC", OTHER="Asia/Tokyo"),
    },
}


class Maintenance(Plugin):
    def run(self, config: object) -> Report:
        text = json.loads(run.input() or "null")
        if text is None:
            return IDLE
        group, _, name = text.partition(".")
        if name:
            CASES[group][name]()
        return Report("done" if name else " ".join(CASES[group]), done=1, failed=0, more=False)
