//! S3 settings from outside the URI: `AWS_*` variables and the AWS profile.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use url::Url;

use crate::profile::Profile;
use crate::{StorageError, StorageUri, StoreOptions, uri};

pub(crate) const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
pub(crate) const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
pub(crate) const TOKEN: &str = "AWS_SESSION_TOKEN";

/// Variables that name the endpoint, most specific first.
const ENDPOINT: [&str; 3] = ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"];

/// Variables that form one setting and so must come from the same source.
const GROUPS: [&[&str]; 3] = [
    &[KEY_ID, SECRET, TOKEN, "AWS_TOKEN"],
    &["AWS_REGION", "AWS_DEFAULT_REGION"],
    &ENDPOINT,
];

/// The size limit of a profile file or certificate bundle.
const SETTINGS_BYTES: u64 = 16 << 20;

/// Reads a profile file or certificate bundle.
pub(crate) fn read_settings(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(path)?;
    if file.metadata()?.len() > SETTINGS_BYTES
        || file.take(SETTINGS_BYTES + 1).read_to_end(&mut bytes)? as u64 > SETTINGS_BYTES
    {
        let text = format!("it is larger than {SETTINGS_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Non-empty `AWS_*` variables. `Debug` shows only their names.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Variables(BTreeMap<String, String>);

impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for Variables {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let pairs = pairs
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()));
        Self(
            pairs
                .filter(|(name, value)| name.starts_with("AWS_") && !value.is_empty())
                .collect(),
        )
    }
}

impl Variables {
    /// Merge all sources. In order of precedence: explicit credentials, the process
    /// environment, the URI's extra variables, the profile. Also returns the profile if it
    /// supplies the keys.
    pub(crate) fn resolve(uri: &StorageUri, options: &StoreOptions) -> (Self, Option<Profile>) {
        let explicit = options.credentials.iter().flat_map(|given| {
            [
                (KEY_ID, given.access_key_id.as_str()),
                (SECRET, given.secret_access_key.as_str()),
                (TOKEN, given.session_token.as_deref().unwrap_or_default()),
            ]
        });
        let process = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        let variables = Self::from_iter(explicit)
            .or(process.collect())
            .or(uri.variables().clone());
        // A caller with its own transport does not expect the user's files to be read.
        let home = match options.http {
            None => std::env::var_os("HOME"),
            Some(_) => None,
        };
        let profile = Profile::select(&variables, home.as_ref().map(AsRef::as_ref));
        let had_keys = variables.get(KEY_ID).is_some();
        let settings = profile.load(&variables);
        let variables = variables.or(settings);
        let supplies_keys = !had_keys && variables.get(KEY_ID).is_some();
        (variables, supplies_keys.then_some(profile))
    }

    /// Take from `fallback` the settings that are not set here.
    fn or(self, Self(mut fallback): Self) -> Self {
        for group in GROUPS {
            if group.iter().any(|name| self.get(name).is_some()) {
                fallback.retain(|name, _| !group.contains(&name.as_str()));
            }
        }
        fallback.extend(self.0);
        Self(fallback)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }

    /// Whether a variable is true by the client library's rules.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        let value = self.get(name).unwrap_or_default().to_ascii_lowercase();
        matches!(value.as_str(), "1" | "true" | "on" | "yes" | "y")
    }

    /// The endpoint to use: the one the URI names, otherwise the variables'. `None` is AWS.
    pub(crate) fn endpoint(&self, named: Option<&Url>) -> Result<Option<Url>, StorageError> {
        let Some((option, value)) = ENDPOINT
            .into_iter()
            .find_map(|name| Some((name, self.get(name)?)))
        else {
            return Ok(named.cloned());
        };
        let parsed = uri::endpoint(value);
        let Some(named) = named else {
            return parsed
                .map(Some)
                .map_err(|reason| StorageError::BadOption { option, reason });
        };
        if parsed.as_ref() != Ok(named) {
            tracing::warn!(
                "{option} is ignored because the storage URI names the endpoint {named}"
            );
        }
        Ok(Some(named.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_setting_never_mixes_two_sources() {
        let first = [
            (KEY_ID, "a"),
            (SECRET, "hunter2"),
            ("AWS_ENDPOINT", "a"),
            ("AWS_REGION", ""),
        ];
        let second = [
            (TOKEN, "b"),
            ("AWS_ENDPOINT_URL_S3", "b"),
            ("AWS_REGION", "b"),
        ];
        let merged = Variables::from_iter(first).or(Variables::from_iter(second));
        assert_eq!(merged.get(TOKEN), None);
        assert_eq!(merged.get("AWS_ENDPOINT_URL_S3"), None);
        assert_eq!(merged.get("AWS_REGION"), Some("b"));
        assert!(!format!("{merged:?}").contains("hunter2"));
    }

    #[test]
    fn an_invalid_endpoint_does_not_fall_back_to_aws() {
        for name in ENDPOINT {
            let error = Variables::from_iter([(name, "minio:9000")])
                .endpoint(None)
                .unwrap_err();
            assert!(error.to_string().contains(name), "{error}");
        }
    }
}
