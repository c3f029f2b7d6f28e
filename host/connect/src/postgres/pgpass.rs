//! libpq's password file.

use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// The permissions of the group and of others.
const SHARED: u32 = 0o077;

/// The password for a port, database and user, on the first of these hosts that has one.
pub(crate) fn find(hosts: &[&str], [port, database, user]: [&str; 3]) -> Option<String> {
    let named = env::var_os("PGPASSFILE").map(PathBuf::from);
    let usual = env::home_dir().map(|home| home.join(".pgpass"));
    let mut files = named.iter().chain(&usual).filter_map(|path| read(path));
    files.find_map(|text| {
        let mut keys = hosts.iter().map(|host| [host, port, database, user]);
        keys.find_map(|wanted| text.lines().find_map(|line| password(line, wanted)))
    })
}

fn read(path: &Path) -> Option<String> {
    let problem = match fs::metadata(path).and_then(|file| Ok((file, fs::read(path)?))) {
        Ok((file, _)) if file.permissions().mode() & SHARED != 0 => {
            "others can access it; run chmod 600".to_owned()
        }
        Ok((_, bytes)) => return Some(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if error.kind() == ErrorKind::NotFound => return None,
        Err(error) => error.to_string(),
    };
    tracing::warn!(path = %path.display(), "the password file is ignored: {problem}");
    None
}

/// The last field of a line whose other fields match.
fn password(line: &str, wanted: [&str; 4]) -> Option<String> {
    let mut rest = line;
    for wanted in wanted {
        rest = rest.strip_prefix("*:").or_else(|| after(rest, wanted))?;
    }
    let mut characters = rest.chars();
    let unescaped = std::iter::from_fn(|| match characters.next()? {
        '\\' => characters.next(),
        other => Some(other),
    });
    Some(unescaped.collect())
}

/// What follows the first field, if that has this value.
fn after<'a>(fields: &'a str, value: &str) -> Option<&'a str> {
    let rest = value.chars().try_fold(fields, |rest, character| {
        let escaped = rest.strip_prefix('\\');
        let plain = (character != ':').then_some(rest);
        escaped.or(plain)?.strip_prefix(character)
    });
    rest?.strip_prefix(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_matches_by_value_or_by_wildcard() {
        for (line, expected) in [
            (r"\:\:1:5432:app:jobs:a\:b\\c:d", Some(r"a:b\c:d")),
            ("*:*:*:*:", Some("")),
            ("*:543:*:*:secret", None),
            ("*:*:*:jobs2:secret", None),
            (r"\*:*:*:*:secret", None),
            ("#*:*:*:*:secret", None),
            ("*:*:*:jobs", None),
        ] {
            let found = password(line, ["::1", "5432", "app", "jobs"]);
            assert_eq!(found.as_deref(), expected, "{line}");
        }
    }
}
