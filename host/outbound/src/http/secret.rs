//! Reads secret headers and URLs, and masks them in responses.

use aedile_engine::overwrite_secrets;
use reqwest::Url;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};

use super::access::Origin;
use super::request::{is_reserved, normalize};
use crate::secret_source::{Rotating, Source};

/// A shorter value is not masked, because it would also match ordinary text. A shorter word of a
/// value, such as `Bearer`, is masked only as part of the whole.
const MIN_WORD_BYTES: usize = 8;
/// The same for the last word, which is usually the credential.
const MIN_CREDENTIAL_BYTES: usize = 6;

/// A secret and the location of its value.
#[derive(Debug)]
pub(super) struct Secret {
    /// `None` for the URL.
    pub(super) header: Option<HeaderName>,
    value: Rotating<HeaderValue>,
}

impl Secret {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        const SYNTAX: &str = "expected HEADER=file:PATH or HEADER=env:VARIABLE after the origin; \
            separate entries with commas";
        let (name, source) = text.split_once('=').ok_or(SYNTAX)?;
        let header = (name != "@url")
            .then(|| HeaderName::try_from(name))
            .transpose()
            .map_err(|_| SYNTAX)?;
        if header.as_ref().is_some_and(is_reserved) {
            return Err("routing and framing headers, such as Host, cannot be set");
        }
        let value = Rotating::new(Source::parse(source).ok_or(SYNTAX)?);
        Ok(Self { header, value })
    }

    fn read(&self, origin: &Origin) -> Result<HeaderValue, String> {
        self.value.read(origin, |text| self.validate(text, origin))
    }

    fn validate(&self, text: &str, origin: &Origin) -> Result<HeaderValue, String> {
        let mut value = HeaderValue::from_str(text)
            .ok()
            .filter(|_| text.is_ascii())
            .ok_or("its value must have only printable ASCII characters")?;
        if self.header.is_none() && url_of(&value, origin).is_none() {
            return Err(format!(
                "its value must be a URL of {origin}, without a login"
            ));
        }
        value.set_sensitive(true);
        Ok(value)
    }
}

fn url_of(value: &HeaderValue, origin: &Origin) -> Option<Url> {
    let (url, found) = normalize(value.to_str().ok()?.parse().ok()?)?;
    (found == *origin && url.username().is_empty() && url.password().is_none()).then_some(url)
}

/// The secrets of one request.
#[derive(Default)]
pub(super) struct Secrets {
    pub(super) headers: HeaderMap,
    /// Where a request for the bare origin goes.
    pub(super) url: Option<Url>,
    /// They are only masked.
    pub(super) proxy_logins: Vec<Vec<u8>>,
}

impl Secrets {
    /// Reads the current values. Blocks.
    pub(super) fn read(secrets: &[Secret], origin: &Origin) -> Result<Self, String> {
        let mut all = Self::default();
        for secret in secrets {
            match (&secret.header, secret.read(origin)) {
                (Some(name), Ok(value)) => drop(all.headers.insert(name, value)),
                (None, Ok(value)) => all.url = url_of(&value, origin),
                (Some(name), Err(reason)) => {
                    return Err(format!("cannot add the secret header `{name}`: {reason}"));
                }
                (None, Err(reason)) => return Err(format!("cannot use the secret URL: {reason}")),
            }
        }
        Ok(all)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.headers.is_empty() && self.url.is_none()
    }

    /// Names a header that is too short to mask.
    pub(super) fn warning(&self) -> Option<String> {
        let (name, _) = self
            .headers
            .iter()
            .find(|(_, value)| value.len() < MIN_WORD_BYTES)?;
        Some(format!(
            "the value of `{name}` has fewer than {MIN_WORD_BYTES} characters, so the job can see it in a response"
        ))
    }

    /// The values, and the pieces of them that a server may quote separately.
    pub(super) fn parts(&self) -> Vec<&[u8]> {
        let is_long = |part: &&[u8]| part.len() >= MIN_WORD_BYTES;
        let mut parts: Vec<_> = self.proxy_logins.iter().map(Vec::as_slice).collect();
        for value in self
            .headers
            .values()
            .map(HeaderValue::as_bytes)
            .filter(is_long)
        {
            let credential = value.rsplit(|&byte| byte == b' ').next();
            parts.push(value);
            parts.extend(credential.filter(|word| word.len() >= MIN_CREDENTIAL_BYTES));
            parts.extend(
                value
                    .split(|byte| b" =:;,\"".contains(byte))
                    .filter(is_long),
            );
        }
        for value in self
            .url
            .iter()
            .flat_map(|url| [url.path(), url.query().unwrap_or_default()])
        {
            // Words such as `services` are not the secret.
            let words = value.as_bytes().split(|byte| b"/=&".contains(byte));
            let words = words.filter(|word| !word.iter().all(u8::is_ascii_lowercase));
            parts.extend([value.as_bytes()].into_iter().chain(words).filter(is_long));
        }
        parts.dedup();
        parts
    }

    /// Overwrites every secret in `text` with asterisks, keeping its length.
    pub(super) fn mask(&self, text: &[u8]) -> Vec<u8> {
        overwrite_secrets(&self.parts(), text)
    }

    pub(super) fn mask_text(&self, text: impl AsRef<[u8]>) -> String {
        String::from_utf8_lossy(&self.mask(text.as_ref())).into_owned()
    }
}
