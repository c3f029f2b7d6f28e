"""Refuses the locales and time zones that a module's C library would accept and ignore."""

import locale
import os
from typing import Any

_NEUTRAL_LOCALES = {"", "C", "C.UTF-8", "C.UTF8", "POSIX"}
_UTC_NAMES = {"", "UTC", "UTC0", "GMT", "GMT0", "Etc/UTC"}

_set_locale = vars(locale)["_setlocale"]
_put_variable = os.putenv


def _check_locale(category: int, names: str) -> None:
    # Text is UTF-8 in any case.
    if category != locale.LC_CTYPE and not _NEUTRAL_LOCALES.issuperset(names.upper().split(";")):
        raise locale.Error(
            f"a plugin cannot use the locale {names}; use a package that has its own data"
        )


def _check_zone(name: str) -> None:
    if name not in _UTC_NAMES:
        raise ValueError(f"a plugin cannot set TZ to {name}; use ZoneInfo and the package tzdata")


def _checked_set_locale(category: int, names: str | None = None) -> Any:
    _check_locale(category, names or "")
    return _set_locale(category, names)


def _checked_put_variable(name: str | bytes, value: str | bytes) -> None:
    if os.fsdecode(name) == "TZ":
        _check_zone(os.fsdecode(value))
    _put_variable(name, value)


def install() -> None:
    """Check the current settings, which earlier imports may have changed, and all later ones."""
    for category in (locale.LC_COLLATE, locale.LC_MONETARY, locale.LC_NUMERIC, locale.LC_TIME):
        _check_locale(category, _set_locale(category))
    _check_zone(os.environ.get("TZ", ""))
    vars(locale)["_setlocale"] = _checked_set_locale
    vars(os)["putenv"] = _checked_put_variable
