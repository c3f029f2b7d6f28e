"""The node's secrets, and the health of the cluster's jobs."""

import copy
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from wit_world.imports.health import JobHealth
from wit_world.imports.types import ErrorKind

from . import error, page

if TYPE_CHECKING:
    from aedile_testing import FakeHost


def functions(host: "FakeHost") -> dict[str, Callable[..., Any]]:
    """The interfaces ``secrets`` and ``health``."""

    def get(name: str) -> str:
        if name not in host.secrets:
            message = f"the secret {name} is not listed; add it to host.secrets"
            raise error(ErrorKind.NOT_CONFIGURED, message)
        return host.secrets[name]

    def jobs(after: str | None, limit: int) -> list[JobHealth]:
        return [copy.deepcopy(host.jobs[name]) for name in page(host.jobs, "", after, limit)]

    return {"secrets.get": get, "health.jobs": jobs}
