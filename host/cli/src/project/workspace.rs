//! Adapts a new Rust project to the Cargo workspace around it.
//!
//! The template is a workspace of its own, which builds anywhere. But if an enclosing
//! workspace lists the directory as a member, that second root would break it.

use std::path::{Component, Path, PathBuf};

use crate::templates::Project;

/// The root of the workspace whose `members` include `directory`, which need not exist.
pub(crate) fn containing(directory: &Path) -> Option<PathBuf> {
    let absolute = std::path::absolute(directory).ok()?;
    let existing = absolute.ancestors().find(|path| path.exists())?;
    let rest = absolute.strip_prefix(existing).ok()?;
    let directory = existing.canonicalize().ok()?.join(rest);
    let (root, workspace) = directory.ancestors().skip(1).find_map(|root| {
        let text = aedile_supply::file::read_text(&root.join("Cargo.toml")).ok()?;
        Some((root, text.parse::<toml::Table>().ok()?.remove("workspace")?))
    })?;
    let list = |key: &str| {
        let values = workspace.get(key).and_then(toml::Value::as_array);
        values.into_iter().flatten().filter_map(toml::Value::as_str)
    };
    let contains = |path: &str| directory.starts_with(root.join(path));
    let relative = normalize(directory.strip_prefix(root).ok()?);
    let listed = list("members").any(|glob| matches(&normalize(Path::new(glob)), &relative));
    let excluded = list("exclude").any(contains) && !list("members").any(contains);
    (listed && !excluded).then(|| root.to_owned())
}

fn normalize(path: &Path) -> Vec<char> {
    let parts = path.components().filter(|part| *part != Component::CurDir);
    PathBuf::from_iter(parts)
        .to_string_lossy()
        .chars()
        .collect::<Vec<_>>()
}

/// Matches a glob with `*`, `**` and `?`.
fn matches(glob: &[char], path: &[char]) -> bool {
    match (glob, path) {
        (['*', '*', '/', rest @ ..] | ['*', rest @ ..], _) if matches(rest, path) => true,
        (['*', '*', ..], [_, tail @ ..]) => matches(glob, tail),
        (['*', ..], [next, tail @ ..]) => *next != '/' && matches(glob, tail),
        (['?', rest @ ..], [next, tail @ ..]) => *next != '/' && matches(rest, tail),
        ([expected, rest @ ..], [next, tail @ ..]) => expected == next && matches(rest, tail),
        _ => glob.is_empty() && path.is_empty(),
    }
}

/// The name that [`make_member`] was given, if it adapted this `Cargo.toml`.
pub(super) fn member_name(manifest: &str) -> Option<&str> {
    let mut strings = manifest.split("package = \"").skip(1);
    strings.find_map(|rest| rest.split('"').next()?.strip_suffix("-aedile-plugin"))
}

/// Removes what only a workspace root may have. The vendored SDK becomes a member too, so it
/// gets a package name that differs from the copies in other plugins. It must be committed,
/// because Cargo cannot load a workspace that lacks a member.
pub(crate) fn make_member(project: &mut Project, name: &str) {
    let sdk = format!("\"{name}-aedile-plugin\"");
    project.files.retain(|(path, _)| path != "Cargo.lock");
    for (path, bytes) in &mut project.files {
        let text = String::from_utf8_lossy(bytes);
        let adapted = if path == "Cargo.toml" {
            let mut tables: Vec<_> = text.split("\n\n").collect();
            tables.retain(|table| !table.contains("[workspace]") && !table.contains("[profile."));
            let renamed = format!("{{ package = {sdk}, path");
            tables.join("\n\n").replace("{ path", &renamed) + "\n"
        } else if path.ends_with("Cargo.toml") {
            text.replace("\"aedile-plugin\"", &sdk)
        } else if path == ".gitignore" {
            text.split("\n#").next().unwrap_or_default().to_owned()
        } else {
            continue;
        };
        *bytes = adapted.into_bytes().into();
    }
}
