"""Writes a Rust consumer of every public item in the given rustdoc JSON files.

Each output line uses one item the way a dependent program may: it names the path, calls the
function with its argument and result types, builds and matches exhaustive types, implements
traits, and requires the trait implementations. See README.md.
"""

import json
import re
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any

# rustdoc reports where a foreign item is defined, which is often a private module.
REEXPORTS = [
    (r"^(core|alloc)::", "std::"),
    (r"^std::(collections|ops|iter|str|future|net|io|num|panic)::.*::", r"std::\1::"),
    (r"^(serde|sqlx)_core::", r"\1::"),
    (r"^sqlx_(mysql|postgres|sqlite)::.*::", r"sqlx::\1::"),
    (r"^tokio::runtime::task::.*::", "tokio::task::"),
    (r"^(bytes|getrandom|serde_json)::\w+::", r"\1::"),
    (r"^(object_store::client|tokio_util::sync|tokio::runtime|tokio::net)::.*::", r"\1::"),
    (r"^futures_core::", "futures_util::"),
    (r"^wasmtime::runtime::component::.*::", "wasmtime::component::"),
]
# rustdoc does not say whether an `async fn` is `Send`. All but these are.
NOT_SEND = {
    "<aedile_ops::Cluster>::preview_purge",
    "<aedile_ops::Cluster>::purge",
    "<aedile_ops::Cluster>::uninstall",
    "<aedile_runtime::Runtime>::run_until_idle",
    "<aedile_runtime::Runtime>::run_until_idle_with",
}
# Exported only for fault injection.
TEST_ONLY = {"aedile_clock::choose"}
UNSTABLE_TRAITS = {"ComposeSchema", "Freeze", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin"}


def tagged(value: Json) -> tuple[str, Json]:
    """Splits one of rustdoc's externally tagged enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


class Crate:
    """Renders the types of one crate as a dependent would write them."""

    def __init__(self, doc: Json, public: dict[str, str]) -> None:
        self.doc = doc
        self.public = public
        self.self_type = "Self"
        root = self.item(doc["root"])
        self.exports = [export for export in self.walk(root, root["name"]) if export[0] not in TEST_ONLY]
        for path, item in self.exports:
            if item and str(item["id"]) in doc["paths"]:
                public.setdefault(self.defined_at(item["id"]), path)

    def item(self, key: int) -> Json:
        return self.doc["index"].get(str(key))

    def defined_at(self, key: int) -> str:
        return "::".join(self.doc["paths"][str(key)]["path"])

    def walk(self, module: Json, prefix: str) -> Iterator[tuple[str, Json]]:
        for item in map(self.item, module["inner"]["module"]["items"]):
            name = item["name"]
            if use := item["inner"].get("use"):
                name, item = use["name"], self.item(use["id"])
                if use["is_glob"]:
                    yield from self.walk(item, prefix)
                    continue
            # Re-exporting a function also lists a private module of the same name.
            if item and "module" in item["inner"] and item["visibility"] != "public":
                continue
            yield f"{prefix}::{name}", item
            if item and "module" in item["inner"]:
                yield from self.walk(item, f"{prefix}::{name}")

    def path(self, path: Json) -> str:
        name = self.defined_at(path["id"])
        if name.startswith("aedile") and name not in self.public:
            return "_"  # Reachable, but not exported under any name.
        name = self.public.get(name, name)
        for pattern, replacement in REEXPORTS:
            name = re.sub(pattern, replacement, name)
        if not path["args"]:
            return name
        kind, args = tagged(path["args"])
        if kind == "parenthesized":
            inputs = ", ".join(map(self.type, args["inputs"]))
            return f"{name}({inputs}) -> {self.type(args['output'])}"
        parts = [arg.get("lifetime") or self.type(arg["type"]) for arg in args["args"]]
        for bound in args["constraints"]:
            parts.append(f"{bound['name']} = {self.type(bound['binding']['equality']['type'])}")
        return name + angled(parts)

    def bounds(self, bounds: Json) -> str:
        parts = []
        for kind, bound in map(tagged, bounds):
            if kind == "trait_bound":
                parts.append("?" * (bound["modifier"] == "maybe") + self.path(bound["trait"]))
            elif kind == "outlives":
                parts.append(bound)
        return " + ".join(parts)

    def type(self, value: Json) -> str:
        kind, inner = tagged(value or {"tuple": []})
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "generic" | "primitive":
                return {"Self": self.self_type, "never": "!"}.get(inner, str(inner))
            case "tuple":
                return "(" + "".join(f"{self.type(part)}," for part in inner) + ")"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                lifetime = f"{inner['lifetime']} " if inner["lifetime"] else ""
                return f"&{lifetime}{'mut ' * inner['is_mutable']}{self.type(inner['type'])}"
            case "impl_trait":
                return f"(impl {self.bounds(inner)})"
            case "dyn_trait":
                parts = [self.path(part["trait"]) for part in inner["traits"]]
                return f"(dyn {' + '.join(filter(None, [*parts, inner['lifetime']]))})"
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}"
            case "function_pointer":
                inputs = ", ".join(self.type(part) for _, part in inner["sig"]["inputs"])
                return f"fn({inputs}) -> {self.type(inner['sig']['output'])}"
        raise ValueError(f"unsupported type: {value}")

    def generics(self, *scopes: Json) -> tuple[list[str], str]:
        """Returns the parameter names, lifetimes first, and the `where` clause."""
        names, clauses = [], []
        for scope in scopes:
            for param in scope["params"]:
                _, inner = tagged(param["kind"])
                if not inner.get("is_synthetic"):
                    names.append(param["name"])
                    if inner.get("bounds"):
                        clauses.append(f"{param['name']}: {self.bounds(inner['bounds'])}")
            for kind, inner in map(tagged, scope["where_predicates"]):
                if kind == "bound_predicate":
                    clauses.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
                else:
                    clauses.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
        names.sort(key=lambda name: not name.startswith("'"))
        return names, f" where {', '.join(clauses)}" if clauses else ""


def call(crate: Crate, path: str, function: Json, *outer: Json) -> str:
    names, where = crate.generics(*outer, function["generics"])
    own = angled(name for name in crate.generics(function["generics"])[0] if name[0] != "'")
    inputs = [crate.type(part) for _, part in function["sig"]["inputs"]]
    params = ", ".join(f"a{at}: {part}" for at, part in enumerate(inputs))
    value = f"{path}{own and '::'}{own}({', '.join(f'a{at}' for at in range(len(inputs)))})"
    qualifier = "const " * function["header"]["is_const"]
    if function["header"]["is_async"]:
        qualifier = "async "
        local = names or "impl " in params or path in NOT_SEND
        value = f"{value}.await" if local else f"send({value}).await"
    output = crate.type(function["sig"]["output"])
    if "impl " in output:
        # `impl Trait` cannot annotate a value, but it can be a parameter's type.
        output = re.sub(r"&(?!')", "&'x ", output).replace("'_", "'x")
        lifetimes = angled(["'x", *names])
        types = angled(name for name in names if name[0] != "'")
        body = f"fn is{lifetimes}(_: {output}){where} {{}} is{types and '::'}{types}({value})"
    else:
        body = f"forget::<{output}>({value})"
    return f"{qualifier}fn f{angled(names)}({params}){where} {{ {body} }}"


def fields(crate: Crate, path: str, item: Json) -> str:
    """Builds a struct or variant if a dependent can, and otherwise reads its fields."""
    kind, inner = tagged(tagged(item["inner"])[1]["kind"])
    keys = inner if kind == "tuple" else inner["fields"] if inner else []
    private = None in keys or (isinstance(inner, dict) and inner["has_stripped_fields"])
    visible = (crate.item(key) for key in keys if key is not None)
    typed = [(field["name"], crate.type(field["inner"]["struct_field"])) for field in visible]
    if private or "non_exhaustive" in item["attrs"]:
        return "".join(f"if let {path} {{ {n}: x, .. }} = v {{ let _: &{t} = x; }} " for n, t in typed)
    if kind == "tuple":
        return f"*v = {path}({', '.join(f'any::<{t}>()' for _, t in typed)}); "
    values = ", ".join(f"{n}: any::<{t}>()" for n, t in typed)
    return f"*v = {path} {{ {values} }}; " if inner else f"*v = {path}; "


def implementations(crate: Crate, keys: list[int]) -> Iterator[str]:
    traits: dict[tuple[str, str, str, str], list[str]] = {}
    for block in (crate.item(key)["inner"]["impl"] for key in keys):
        if block["blanket_impl"] or block["is_negative"]:
            continue
        owner = crate.self_type = crate.type(block["for"])
        if not block["trait"]:
            for item in map(crate.item, block["items"]):
                kind, inner = tagged(item["inner"])
                path = f"<{owner}>::{item['name']}"
                if kind == "function":
                    yield call(crate, path, inner, block["generics"])
                else:
                    yield f"const C: {crate.type(inner['type'])} = {path};"
        elif block["trait"]["path"].split("::")[-1] not in UNSTABLE_TRAITS:
            names, where = crate.generics(block["generics"])
            if block["is_synthetic"]:
                # Rustdoc omits the type's own bounds from the implementation of an auto trait.
                _, declared = tagged(crate.item(block["for"]["resolved_path"]["id"])["inner"])
                _, where = crate.generics(declared["generics"], block["generics"])
            types = "".join(f"{name}, " for name in names if name[0] != "'")
            declarations = {
                param["name"]: f"const {param['name']}: {crate.type(const['type'])}"
                for param in block["generics"]["params"]
                if (const := param["kind"].get("const"))
            }
            key = (owner, "".join(f"{declarations.get(name, name)}, " for name in names), types, where)
            # A conversion from a type that is not exported cannot be written down.
            if "<_>" not in (bound := crate.path(block["trait"])):
                traits.setdefault(key, []).append(bound)
    for (owner, params, types, where), bounds in traits.items():
        required = re.sub(r"&(?!')", "&'static ", " + ".join(bounds)).replace("'_", "'static")
        check = f"fn is<{params}X: ?Sized + {required}>(){where} {{}} is::<{types}{owner}>()"
        yield f"fn f<{params}>(_: &{owner}){where} {{ {check} }}"


def implement(crate: Crate, path: str, trait: Json) -> Iterator[str]:
    """Implements a trait with its required items only, and with all of them."""
    crate.self_type = "Self"
    if trait["is_dyn_compatible"]:
        yield f"fn f(_: &dyn {path}) {{}}"
    blocks = (crate.item(key)["inner"]["impl"] for key in trait["implementations"])
    if not trait["items"] or any("generic" in block["for"] for block in blocks):
        # An alias for its supertraits, implemented for every type that has them.
        yield f"fn f(v: impl {crate.bounds(trait['bounds'])}) -> impl {path} {{ v }}"
        crate.self_type = "X"
        for item in map(crate.item, trait["items"]):
            owner = {"params": [{"name": "X", "kind": {"type": {"bounds": trait["bounds"]}}}], "where_predicates": []}
            yield call(crate, f"<X as {path}>::{item['name']}", item["inner"]["function"], owner)
        return
    required, provided = "", ""
    for item in map(crate.item, trait["items"]):
        kind, inner = tagged(item["inner"])
        if kind == "assoc_type":
            required += f"type {item['name']} = (); "
            continue
        if kind == "assoc_const":
            required += f"const {item['name']}: {crate.type(inner['type'])} = unreachable!(); "
            continue
        names, where = crate.generics(inner["generics"])
        params = ", ".join(f"{name}: {crate.type(part)}" for name, part in inner["sig"]["inputs"])
        output = crate.type(inner["sig"]["output"])
        method = f"fn {item['name']}{angled(names)}({params}) -> {output}{where} {{ any() }} "
        if inner["has_body"]:
            provided += method
        else:
            required += method
    for body in dict.fromkeys([required, required + provided]):
        yield f"#[derive(Debug)] struct S; impl {path} for S {{ {body}}}"


def uses(crate: Crate, path: str, item: Json) -> Iterator[str]:
    kind, inner = tagged(item["inner"] if item else "foreign")
    match kind:
        case "function":
            yield call(crate, path, inner)
        case "constant" | "static":
            yield f"fn f() {{ let _: &{crate.type(inner['type'])} = &{path}; }}"
        case "trait":
            yield from implement(crate, path, inner)
            yield from implementations(crate, inner["implementations"])
        case "struct" | "enum" | "type_alias":
            names, where = crate.generics(inner["generics"])
            crate.self_type = path + angled(names)
            if kind == "type_alias":
                body = f"*v = any::<{crate.type(inner['type'])}>(); "
            elif kind == "struct":
                body = fields(crate, path, item)
            else:
                variants = [crate.item(key) for key in inner["variants"]]
                body = f"use {path} as E; "
                body += "".join(fields(crate, f"E::{one['name']}", one) for one in variants)
                if "non_exhaustive" not in item["attrs"]:
                    arms = " | ".join(f"E::{one['name']} {{ .. }}" for one in variants)
                    body += f"let ({arms}) = v; "
            yield f"fn f{angled(names)}(v: &mut {crate.self_type}){where} {{ {body}}}"
            yield from implementations(crate, inner.get("impls", []))
        case _:
            yield f"use {path};"


def main() -> None:
    public: dict[str, str] = {}
    crates = [Crate(json.loads(Path(name).read_bytes()), public) for name in sys.argv[1:]]
    print("// Generated by tests/compat/generate.py from a release. Do not edit.")
    print("use std::mem::forget;")
    print("fn any<T>() -> T { unreachable!() }")
    print("fn send<T: Send>(future: T) -> T { future }")
    lines = (line for crate in crates for export in crate.exports for line in uses(crate, *export))
    for line in dict.fromkeys(lines):
        print(f"const _: () = {{ {line} }};")


if __name__ == "__main__":
    main()
