"""Runs the Python column of `table.toml`. As a program, it uses the real libraries."""

import gzip
import hmac
import io
import json
import sys
import traceback
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import httpx
import requests
from urllib3 import Retry, Timeout


def outcome(function: Callable[..., Any], *args: Any, **named: Any) -> str:
    try:
        function(*args, **named)
    except (OSError, ValueError, httpx.HTTPError) as error:
        return type(error).__name__
    return "ok"


def failure(function: Callable[..., Any], *args: Any, **named: Any) -> str:
    name = outcome(function, *args, **named)
    assert name != "ok"
    return name


def retrying(waits: list[int] | None = None, **options: Any) -> requests.Session:
    class Counted(Retry):
        def sleep(self, response: Any = None) -> None:
            if waits is not None:
                waits.append(len(self.history))
            super().sleep(response)

    session = requests.Session()
    session.mount("http://", requests.adapters.HTTPAdapter(max_retries=Counted(**options)))
    return session


def seen(response: requests.Response) -> list[Any]:
    history = [(it.status_code, it.url) for it in response.history]
    headers = {name.lower(): value for name, value in response.headers.items()}
    return [response.status_code, response.reason, response.url, history, headers, response.text]


_MODULES = (gzip, hmac, httpx, io, requests, urllib)
_HELPERS = (failure, outcome, retrying, seen)
_FUNCTIONS = (Timeout, requests.get, requests.post, urllib.request.urlopen)


def results(origin: str, secret: Callable[[str], str]) -> Iterator[dict[str, Any]]:
    table = requests.get(f"{origin}/table/python").json()
    names = {it.__name__: it for it in _MODULES + _HELPERS + _FUNCTIONS} | table["origins"]
    for row in table["rows"]:
        try:
            yield row | {"result": eval(f"({row['run']})", names | {"secret": secret})}
        except Exception:  # noqa: BLE001
            yield row | {"crash": traceback.format_exc()}


if __name__ == "__main__":
    print(json.dumps(list(results(sys.argv[1], lambda _: sys.argv[2]))))
