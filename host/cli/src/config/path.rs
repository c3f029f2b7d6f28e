//! Paths as people type them. No shell expands `~` in a file, a variable or `--flag=~/x`.

use super::{Config, ConfigError};
use crate::settings;

impl Config {
    /// Expands the home directory in every setting that is a path.
    pub(super) fn expand_paths(&mut self) -> Result<(), ConfigError> {
        for &setting in settings::ALL {
            if !matches!(setting.value, Some("DIR" | "FILE")) {
                continue;
            }
            let Some((text, source)) = self.values.get(setting.name) else {
                continue;
            };
            let path = expand_home(text).map_err(|reason| self.invalid(setting, reason))?;
            self.values.insert(setting.name, (path, source.clone()));
        }
        Ok(())
    }
}

/// Replaces a leading `~`, `$HOME` or `${HOME}` with the home directory.
pub(super) fn expand_home(text: &str) -> Result<String, String> {
    expand(text, std::env::var("HOME").ok().as_deref())
}

/// Does the same for the path of a `file:PATH`, and leaves any other value alone.
pub(super) fn expand_file(text: &str) -> Result<String, String> {
    match text.strip_prefix("file:") {
        Some(path) => Ok(format!("file:{}", expand_home(path)?)),
        None => Ok(text.to_owned()),
    }
}

fn expand(text: &str, home: Option<&str>) -> Result<String, String> {
    let (first, rest) = text.split_at(text.find('/').unwrap_or(text.len()));
    if !["~", "$HOME", "${HOME}"].contains(&first) {
        return Ok(text.to_owned());
    }
    match home {
        Some(home) if !home.is_empty() => Ok(format!("{home}{rest}")),
        _ => Err(format!(
            "`{text}` starts at the home directory, but HOME is not set; write the whole path"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_home_directory_is_expanded() {
        for (text, path) in [
            ("~", "/h"),
            ("~/.cache/aedile", "/h/.cache/aedile"),
            ("$HOME/a", "/h/a"),
            ("${HOME}/a", "/h/a"),
            ("./~/a", "./~/a"),
            ("~a", "~a"),
        ] {
            assert_eq!(expand(text, Some("/h")).as_deref(), Ok(path));
        }
        assert!(expand("~/a", None).is_err());
        assert_eq!(expand("/a", None).as_deref(), Ok("/a"));
    }
}
