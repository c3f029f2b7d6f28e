//! `aedile plugin new`: creates a plugin project from a template.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::next_steps::{self, Situation};
use crate::config::{Config, ConfigError};
use crate::exit::Exit;
use crate::output::{self, style::Style};
use crate::project::workspace;
use crate::templates::{self, Project};
use crate::{builtins, settings};

/// Names that conflict with a compiler, linker or dependency.
const RESERVED_NAMES: [&str; 14] = [
    "aedile",
    "aedile-plugin",
    "alloc",
    "core",
    "main",
    "proc-macro",
    "self",
    "serde",
    "serde-json",
    "std",
    "super",
    "test",
    "wit",
    "wit-bindgen",
];

/// Writes the project and prints the next steps.
pub(crate) fn new(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    check(name).map_err(|reason| argument(&name, reason))?;
    let language = match config.text(settings::LANG).unwrap_or("rust") {
        "javascript" => "js",
        "typescript" => "ts",
        other => other,
    };
    let Some(mut project) = templates::project(language, name) else {
        return Err(config.invalid(settings::LANG, unknown(language)).into());
    };
    let folder = config
        .text(settings::DIR)
        .map_or_else(|| PathBuf::from(name), PathBuf::from);
    let workspace = if language == "rust" {
        workspace::containing(&folder)
    } else {
        None
    };
    if workspace.is_some() {
        workspace::make_member(&mut project, name);
    }
    write(&folder, &project)?;
    let situation = Situation::of(config, &folder)?;
    if json {
        let files: Vec<_> = project.files.iter().map(|(path, _)| path).collect();
        output::json(&json!({
            "name": name,
            "language": language,
            "folder": folder,
            "files": files,
            "next": next_steps::inside_project(name, language),
            "steps": situation.steps(name),
        }))?;
        return Ok(Exit::Ok);
    }
    let paths = project.files.iter().map(|(path, _)| path);
    let own = paths.filter(|path| !path.starts_with("vendor"));
    let style = Style::stdout();
    output::line(&style.good(&format!(
        "created a plugin project in {} ({} files, and the SDK in vendor/)",
        folder.display(),
        own.count()
    )));
    if let Some(root) = workspace {
        let root = root.display();
        output::line(&format!("it is a member of the Cargo workspace in {root}"));
    }
    output::line("");
    output::line("next:");
    for step in situation.steps(name) {
        output::line(&format!("  {step}"));
    }
    output::line("");
    output::line("The last two commands need a running node.");
    output::line(
        "After an edit, repeat the last four: the node swaps the module without a restart.",
    );
    Ok(Exit::Ok)
}

/// Checks that the name is valid in a manifest and will not break the build.
fn check(name: &str) -> Result<(), String> {
    let letters = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if !name.starts_with(|first: char| first.is_ascii_lowercase())
        || name.len() > 64
        || !name.chars().all(letters)
    {
        return Err(
            "a plugin name has 1 to 64 characters from a-z, 0-9 and -, and starts with a letter"
                .to_owned(),
        );
    }
    if name.ends_with('-') || name.contains("--") {
        return Err("a hyphen must be between two letters or digits".to_owned());
    }
    if builtins::names().any(|built_in| built_in == name) {
        return Err(
            "this would replace the built-in plugin of the same name; choose another name"
                .to_owned(),
        );
    }
    if RESERVED_NAMES.contains(&name) {
        return Err(
            "this name is reserved by compilers or dependencies; choose another".to_owned(),
        );
    }
    Ok(())
}

fn unknown(language: &str) -> String {
    let known = templates::languages();
    match language {
        "go" => format!(
            "Go is not supported yet: its compiler cannot build a compatible component; \
             available: {}",
            known.join(", ")
        ),
        _ => format!(
            "there is no template for `{}`; available: {}",
            language.escape_debug(),
            known.join(", ")
        ),
    }
}

/// Write the files into a folder that is new or empty. No file is overwritten.
fn write(folder: &Path, project: &Project) -> anyhow::Result<()> {
    let problem =
        |path: &Path, reason: String| anyhow::Error::from(argument(&path.display(), reason));
    match fs::read_dir(folder).map(|mut entries| entries.next().is_some()) {
        Ok(true) => {
            return Err(problem(
                folder,
                "the directory is not empty; choose another with --dir".to_owned(),
            ));
        }
        Ok(false) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            return Err(problem(
                folder,
                format!("cannot create the project: {error}; choose another directory with --dir"),
            ));
        }
    }
    for (path, bytes) in &project.files {
        let path = folder.join(path);
        let written = path
            .parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| fs::File::create_new(&path))
            .and_then(|mut file| file.write_all(bytes));
        written.map_err(|error| problem(&path, format!("cannot be written: {error}")))?;
    }
    Ok(())
}

fn argument(what: &dyn ToString, reason: String) -> ConfigError {
    ConfigError::Argument {
        what: what.to_string(),
        reason,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_before_anything_is_written() {
        for name in ["a", "night-watch", "a1-b2"] {
            assert_eq!(check(name), Ok(()), "{name}");
        }
        let long = "a".repeat(65);
        for (name, words) in [
            ("", "1 to 64"),
            ("Census", "1 to 64"),
            ("../x", "1 to 64"),
            ("1a", "1 to 64"),
            ("é", "1 to 64"),
            (&long, "1 to 64"),
            ("a-", "hyphen"),
            ("a--b", "hyphen"),
            ("cleaner", "built-in"),
            ("std", "compilers"),
        ] {
            let error = check(name).expect_err(name);
            assert!(error.contains(words), "{name}: {error}");
        }
    }

    #[test]
    fn go_is_named_as_not_supported() {
        assert!(unknown("go").contains("Go is not supported yet"));
        assert!(unknown("cobol").contains("rust"), "{}", unknown("cobol"));
    }
}
