//! The AWS shared `config` and `credentials` files.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use encoding_rs::UTF_8;
use object_store::aws::AwsCredential;

use crate::environment::{KEY_ID, SECRET, TOKEN, Variables, read_settings};

/// The supported profile keys and their equivalent variables.
const KEYS: [(&str, &str); 6] = [
    ("aws_access_key_id", KEY_ID),
    ("aws_secret_access_key", SECRET),
    ("aws_session_token", TOKEN),
    ("region", "AWS_REGION"),
    ("endpoint_url", "AWS_ENDPOINT_URL"),
    ("ca_bundle", "AWS_CA_BUNDLE"),
];

/// Credential sources that need the AWS SDK.
const UNSUPPORTED: [&str; 4] = [
    "role_arn",
    "credential_process",
    "sso_session",
    "sso_start_url",
];

/// A profile's name and the files that may define it.
#[derive(Debug)]
pub(crate) struct Profile {
    name: String,
    files: Vec<PathBuf>,
}

impl Profile {
    /// The profile that the variables select.
    pub(crate) fn select(variables: &Variables, home: Option<&Path>) -> Self {
        let file = |(variable, file)| {
            let default = || home.map(|home| home.join(".aws").join(file));
            variables.get(variable).map(PathBuf::from).or_else(default)
        };
        let files = [
            ("AWS_CONFIG_FILE", "config"),
            ("AWS_SHARED_CREDENTIALS_FILE", "credentials"),
        ];
        Self {
            name: variables.get("AWS_PROFILE").unwrap_or("default").to_owned(),
            files: files.into_iter().filter_map(file).collect(),
        }
    }

    /// The profile's settings. `unreadable` is called for each file that exists but fails.
    fn read(&self, unreadable: impl Fn(&Path, io::Error)) -> BTreeMap<String, String> {
        let mut profile = BTreeMap::new();
        for path in &self.files {
            match read_settings(path) {
                Ok(text) => profile.extend(section(&UTF_8.decode(&text).0, &self.name)),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => unreadable(path, error),
            }
        }
        profile
    }

    /// The keys that the files hold now, if they are complete.
    pub(crate) fn keys(&self) -> Option<AwsCredential> {
        let mut profile = self.read(|_, _| {});
        let mut take = |key| profile.remove(key).filter(|value| !value.is_empty());
        Some(AwsCredential {
            key_id: take("aws_access_key_id")?,
            secret_key: take("aws_secret_access_key")?,
            token: take("aws_session_token"),
        })
    }

    /// The profile as variables. Without `AWS_PROFILE`, the default profile applies only if it
    /// supplies the credentials, so it cannot redirect a store configured elsewhere.
    pub(crate) fn load(&self, variables: &Variables) -> Variables {
        let selected = variables.get("AWS_PROFILE");
        let has_identity = variables.get(KEY_ID).is_some()
            || variables.get("AWS_WEB_IDENTITY_TOKEN_FILE").is_some()
            || variables.is_true("AWS_SKIP_SIGNATURE");
        if has_identity && selected.is_none() {
            return Variables::default();
        }
        let name = &self.name;
        let mut profile =
            self.read(|path, error| tracing::warn!("{} cannot be read: {error}", path.display()));
        let unsupported = UNSUPPORTED
            .into_iter()
            .find(|key| profile.contains_key(*key));
        if has_identity {
            profile.retain(|key, _| !key.starts_with("aws_"));
        } else if selected.is_none() {
            if unsupported.is_some() || !profile.contains_key("aws_access_key_id") {
                profile.clear();
            }
        } else if profile.is_empty() {
            tracing::warn!(
                "ignoring AWS_PROFILE: `{name}` is not in the shared credentials or config file"
            );
        } else if let Some(key) = unsupported {
            tracing::warn!(
                "ignoring AWS_PROFILE: `{name}` uses `{key}`, which is not supported; set {KEY_ID} \
             and {SECRET} unless the machine's role has access"
            );
            profile.clear();
        }
        KEYS.into_iter()
            .filter_map(|(key, variable)| Some((variable, profile.remove(key)?)))
            .collect()
    }
}

/// The top-level keys of `[NAME]` or `[profile NAME]`. AWS extends INI with nested settings:
/// lines indented further than the preceding key. Those are skipped.
fn section(text: &str, name: &str) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    let mut inside = false;
    let mut key_indent = usize::MAX;
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        let line = without_comment(line).trim();
        if let Some((header, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            inside = header.trim().trim_start_matches("profile ").trim() == name;
            key_indent = usize::MAX;
        } else if inside
            && indent <= key_indent
            && let Some((key, value)) = line.split_once('=')
        {
            key_indent = indent;
            pairs.push((key.trim().to_ascii_lowercase(), value.trim().to_owned()));
        }
    }
    pairs
}

/// A comment starts with `#` or `;` at the start of a line or after whitespace.
fn without_comment(line: &str) -> &str {
    line.match_indices(['#', ';'])
        .map(|(at, _)| &line[..at])
        .find(|before| before.is_empty() || before.ends_with([' ', '\t']))
        .unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "[default]\nregion = r0\n[profile prod] # live\nregion = r1 ; ours\n\
        sts =\n  endpoint_url = nested\n[profile sso]\nsso_session = x\n";
    const CREDENTIALS: &str = "\u{feff}[default]\r\naws_access_key_id=d\r\n\
        [prod]\r\n  AWS_ACCESS_KEY_ID = p\r\n  aws_secret_access_key = a#b=\r\n#region = no\r\n";

    fn loaded(variables: &[(&str, &str)]) -> Variables {
        let home = tempfile::tempdir().unwrap();
        std::fs::create_dir(home.path().join(".aws")).unwrap();
        std::fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        std::fs::write(home.path().join(".aws/credentials"), CREDENTIALS).unwrap();
        let variables = variables.iter().copied().collect();
        Profile::select(&variables, Some(home.path())).load(&variables)
    }

    #[test]
    fn a_profile_supplies_what_the_environment_lacks() {
        let prod = ("AWS_PROFILE", "prod");
        for (given, expected) in [
            (vec![], vec![(KEY_ID, "d"), ("AWS_REGION", "r0")]),
            (
                vec![prod],
                vec![(KEY_ID, "p"), (SECRET, "a#b="), ("AWS_REGION", "r1")],
            ),
            (
                vec![prod, ("AWS_WEB_IDENTITY_TOKEN_FILE", "t")],
                vec![("AWS_REGION", "r1")],
            ),
            (vec![(KEY_ID, "e")], vec![]),
            // An unusable profile is not replaced by the default one.
            (vec![("AWS_PROFILE", "prdo")], vec![]),
            (vec![("AWS_PROFILE", "sso")], vec![]),
            (vec![("AWS_SHARED_CREDENTIALS_FILE", "/nowhere")], vec![]),
        ] {
            assert_eq!(loaded(&given), Variables::from_iter(expected), "{given:?}");
        }
    }
}
