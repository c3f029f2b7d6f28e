"""Fails a plugin that creates a coroutine and never runs it. A module has no event loop."""

import gc
import inspect
import warnings
from collections.abc import Callable
from types import CoroutineType
from typing import Any, TypeVar

_Result = TypeVar("_Result")
_REMEDY = "a plugin has no event loop, so define it without async"


def refuse_async(plugin: type) -> None:
    """Refuse a class whose entry points the host could not call."""
    for name in ("configure", "run", "tick", "validate_config"):
        if inspect.iscoroutinefunction(getattr(plugin, name)):
            raise TypeError(f"{plugin.__name__}.{name} is async; {_REMEDY}")


def _close_kept() -> list[str]:
    """Close the coroutines that are still referenced but never started, and describe them."""
    found = [it for it in gc.get_objects() if type(it) is CoroutineType]
    unstarted = [it for it in found if inspect.getcoroutinestate(it) == inspect.CORO_CREATED]
    for coroutine in unstarted:
        coroutine.close()
    return [f"coroutine {it.__qualname__!r} was never awaited" for it in unstarted]


def call(body: Callable[[], _Result]) -> _Result:
    """Call ``body``, and raise if it has left a coroutine that never ran."""
    lost: list[str] = []
    show = warnings.showwarning

    def record(message: Warning | str, *details: Any, **named: Any) -> None:
        if isinstance(message, RuntimeWarning) and "was never awaited" in str(message):
            lost.append(str(message))
        show(message, *details, **named)

    # This hides the older objects from `_close_kept`.
    gc.freeze()
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("always", "coroutine .* was never awaited", RuntimeWarning)
            warnings.showwarning = record
            result = body()
            lost += _close_kept()
    finally:
        gc.unfreeze()
    if lost:
        raise RuntimeError(f"{lost[0]}; {_REMEDY}")
    return result
