//! Database URLs, with this crate's errors.

pub(crate) use aedile_connect::mask;
use aedile_connect::{DatabaseUrl, UrlError};

use crate::LeaseError;

pub(crate) fn parse(text: &str) -> Result<DatabaseUrl, LeaseError> {
    let url = mask(text);
    DatabaseUrl::of_metadata(text).map_err(|error| match error {
        UrlError::Driver(source) => LeaseError::Driver { url, source },
        other => LeaseError::Url {
            url,
            reason: other.to_string(),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_that_cannot_be_shared_or_read_are_refused_with_the_reason() {
        for (url, reason) in [
            ("sqlite::memory:", "in memory"),
            ("sqlite:", "path is missing"),
            ("sqlite:a?mode=ro", "no options"),
            ("http://h/db", "expected"),
        ] {
            let text = parse(url).expect_err(url).to_string();
            assert!(text.contains(reason), "{url}: {text}");
        }
    }
}
