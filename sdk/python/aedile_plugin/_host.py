"""Finds host functions. A built plugin has only those that its manifest asks for."""

import importlib
import pkgutil
from collections.abc import Callable
from typing import Any

from wit_world import imports

import aedile_plugin

from ._grants import GRANTS

INTERFACES: dict[str, Any] = {
    module.name: importlib.import_module(f"wit_world.imports.{module.name}")
    for module in pkgutil.iter_modules(imports.__path__)
}


def function(interface: str, name: str) -> Callable[..., Any]:
    """A host function. Rejects the tick if the manifest lacks its grant."""
    found: Callable[..., Any] | None = getattr(INTERFACES.get(interface), name, None)
    if found is None:
        grant = GRANTS[f"{interface}.{name}".replace("_", "-")]
        raise aedile_plugin.Reject(f"the manifest does not ask for the grant {grant}")
    return found
