//! Generates the SDKs' lists of interfaces and grants from the engine's table of host functions.

use std::collections::BTreeSet;

use aedile_engine::{Grant, SERVED, functions};

const NOTICE: &str = "Generated from the host's function table by `make generated`; do not edit.";

/// Interfaces whose name the SDKs give to a module of helpers instead of the bindings.
const WRAPPED: [&str; 1] = ["sql"];

/// Returns the path and contents of each generated file.
#[must_use]
pub fn generated() -> [(&'static str, String); 5] {
    [
        ("sdk/js/grants.mjs", js_grants()),
        ("sdk/js/interfaces.js", js_interfaces()),
        ("sdk/python/aedile_plugin/_grants.py", python_grants()),
        (
            "sdk/python/aedile_plugin/_interfaces.py",
            python_interfaces(),
        ),
        ("sdk/rust/src/testing/grants.rs", rust_grants()),
    ]
}

/// The interfaces that the SDKs export as they are, in alphabetical order.
fn interfaces() -> BTreeSet<&'static str> {
    functions()
        .filter_map(|(function, _)| function.split('.').next())
        .filter(|interface| !WRAPPED.contains(interface))
        .collect()
}

fn lines<T>(items: impl IntoIterator<Item = T>, line: impl Fn(T) -> String) -> String {
    items.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

fn js_grants() -> String {
    let entries = lines(functions(), |(function, grant)| match grant {
        Some(grant) => format!("  '{function}': '{grant}',"),
        None => format!("  '{function}': undefined,"),
    });
    format!(
        "// {NOTICE}\n\n\
         /** @type {{Record<string, string | undefined>}} The grant that each function needs. */\n\
         export const GRANTS = {{\n{entries}\n}};\n"
    )
}

fn js_interfaces() -> String {
    let (package, version) = SERVED.split_once('@').expect("the package has a version");
    let exports = lines(interfaces(), |interface| {
        let name = camel_case(interface);
        format!("export * as {name} from '{package}/{interface}@{version}';")
    });
    format!("// {NOTICE}\n\n{exports}\n")
}

fn camel_case(kebab: &str) -> String {
    let mut words = kebab.split('-');
    let first = words.next().unwrap_or_default().to_owned();
    words.fold(first, |name, word| {
        name + &word[..1].to_uppercase() + &word[1..]
    })
}

fn python_grants() -> String {
    let entries = lines(functions(), |(function, grant)| match grant {
        Some(grant) => format!("    \"{function}\": \"{grant}\","),
        None => format!("    \"{function}\": None,"),
    });
    format!(
        "# {NOTICE}\n\
         \"\"\"The grant that each function needs.\"\"\"\n\n\
         GRANTS = {{\n{entries}\n}}\n"
    )
}

fn python_interfaces() -> String {
    let names = || interfaces().into_iter().map(|name| name.replace('-', "_"));
    let imports = lines(names(), |name| format!("    {name},"));
    let exports = lines(names(), |name| format!("    \"{name}\","));
    format!(
        "# {NOTICE}\n\
         \"\"\"The interfaces, for type checkers. A module has only those that it asks for.\"\"\"\n\n\
         from wit_world.imports import (\n{imports}\n)\n\n\
         __all__ = [\n{exports}\n]\n"
    )
}

fn rust_grants() -> String {
    let entries = lines(Grant::all(), |grant| format!("    \"{grant}\","));
    format!(
        "//! {NOTICE}\n\n\
         /// Every grant that a manifest can request.\n\
         pub(super) const GRANTS: &[&str] = &[\n{entries}\n];\n"
    )
}
