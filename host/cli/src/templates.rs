//! Project templates for `aedile plugin new`.
//!
//! Each directory in `templates/` is the project for one language. It is copied with these
//! changes:
//!
//! - `dot-NAME` becomes `.NAME` and `NAME.in` becomes `NAME`, because Cargo and Git would
//!   otherwise interpret these files.
//! - `{{name}}` in paths and contents becomes the plugin name, and `{{crate}}` the name
//!   with underscores. Files under `vendor/` and `wit/` are copied verbatim.

use std::borrow::Cow;
use std::path::PathBuf;

use include_dir::{Dir, DirEntry, include_dir};

static TEMPLATES: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/templates");

/// Directories copied without placeholder substitution.
const VERBATIM: [&str; 2] = ["vendor", "wit"];

/// A project, ready to be written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Project {
    /// File contents by relative path.
    pub(crate) files: Vec<(PathBuf, Cow<'static, [u8]>)>,
}

/// The languages that have a template, sorted by name.
pub(crate) fn languages() -> Vec<&'static str> {
    let mut names: Vec<_> = TEMPLATES
        .dirs()
        .filter_map(|dir| dir.path().to_str())
        .collect();
    names.sort_unstable();
    names
}

/// Renders the project for plugin `name`, or `None` if the language has no template.
pub(crate) fn project(language: &str, name: &str) -> Option<Project> {
    let folder = TEMPLATES
        .dirs()
        .find(|dir| dir.path().to_str() == Some(language))?;
    let mut project = Project::default();
    let mut folders = vec![folder];
    while let Some(dir) = folders.pop() {
        for entry in dir.entries() {
            match entry {
                DirEntry::Dir(dir) => folders.push(dir),
                DirEntry::File(file) => {
                    let path = file.path().strip_prefix(language).unwrap_or(file.path());
                    let path = path.to_string_lossy();
                    let top = path.split('/').next().unwrap_or_default();
                    let bytes = match file.contents_utf8() {
                        Some(text) if !VERBATIM.contains(&top) => {
                            Cow::Owned(substitute(text, name).into_bytes())
                        }
                        _ => Cow::Borrowed(file.contents()),
                    };
                    project.files.push((output_path(&path, name), bytes));
                }
            }
        }
    }
    project.files.sort();
    Some(project)
}

fn substitute(text: &str, name: &str) -> String {
    text.replace("{{name}}", name)
        .replace("{{crate}}", &crate_name(name))
}

/// The name of a plugin's crate, and of its module without the extension.
pub(crate) fn crate_name(name: &str) -> String {
    name.replace('-', "_")
}

fn output_path(path: &str, name: &str) -> PathBuf {
    path.split('/')
        .map(|part| {
            let part = substitute(part, name);
            let part = part.strip_suffix(".in").unwrap_or(&part);
            match part.strip_prefix("dot-") {
                Some(hidden) => format!(".{hidden}"),
                None => part.to_owned(),
            }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_language_has_a_whole_project() {
        assert!(languages().contains(&"rust"), "{:?}", languages());
        for language in languages() {
            let project = project(language, "night-watch").expect(language);
            for what in ["README.md", "manifest.json", ".gitignore"] {
                let found = project.files.iter().any(|(path, _)| path.ends_with(what));
                assert!(found, "{language}: {what}");
            }
            for (path, bytes) in &project.files {
                let own = !VERBATIM.iter().any(|folder| path.starts_with(folder));
                let text = String::from_utf8_lossy(bytes);
                for left in ["{{name", "{{crate"] {
                    assert!(!own || !text.contains(left), "{}: {left}", path.display());
                    assert!(!path.to_string_lossy().contains(left));
                }
            }
        }
        assert_eq!(project("cobol", "x"), None);
    }

    #[test]
    fn paths_and_texts_are_filled_in() {
        assert_eq!(substitute("{{name}} {{crate}} {}", "a-b"), "a-b a_b {}");
        for (path, expected) in [
            ("dot-gitignore", ".gitignore"),
            ("dot-cargo/config.toml.in", ".cargo/config.toml"),
            ("{{crate}}.c", "a_b.c"),
            ("src/main.in.c", "src/main.in.c"),
        ] {
            assert_eq!(output_path(path, "a-b"), PathBuf::from(expected));
        }
    }

    /// The vendored SDK has its own manifest, which must not drift from `sdk/rust`.
    #[test]
    fn vendored_sdk_manifest_matches_the_workspace() {
        let project = project("rust", "x").expect("a template");
        let file = |name: &str| -> toml::Table {
            let (_, bytes) = project
                .files
                .iter()
                .find(|(path, _)| path.ends_with(name))
                .expect(name);
            String::from_utf8_lossy(bytes).parse().expect(name)
        };
        let read = |path: &str| -> toml::Table {
            let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
            let text = std::fs::read_to_string(&path).expect("a file of this repository");
            text.parse().expect("a table")
        };
        let workspace = read("../../plugins/Cargo.toml")["workspace"].clone();
        let guest = file("vendor/aedile-plugin/Cargo.toml");
        let sdk = read("../../sdk/rust/Cargo.toml");
        assert_eq!(guest["package"]["version"], workspace["package"]["version"]);
        let own = sdk["dependencies"].as_table().expect("dependencies");
        let copied = guest["dependencies"].as_table().expect("dependencies");
        assert_eq!(
            own.keys().collect::<Vec<_>>(),
            copied.keys().collect::<Vec<_>>()
        );
        for (name, wanted) in copied {
            assert_eq!(wanted, &workspace["dependencies"][name], "{name}");
        }
    }
}
