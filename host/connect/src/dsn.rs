//! libpq's `key=value` connection strings.

use url::form_urlencoded::byte_serialize;

use crate::parameters;

const SYNTAX: &str = "expected key=value pairs such as host=db dbname=pico user=pico, separated \
    by spaces; put a value that contains spaces in single quotes";

/// Whether the text starts with `key=`.
pub(crate) fn is_dsn(text: &str) -> bool {
    text.split_once('=')
        .is_some_and(|(key, _)| key.trim().chars().all(is_key_char))
}

fn is_key_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The equivalent URL. Errors quote nothing: any word may be the rest of a password.
pub(crate) fn to_url(text: &str) -> Result<String, &'static str> {
    let mut pairs = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=').ok_or(SYNTAX)?;
        let (value, after) = value(after).ok_or(SYNTAX)?;
        let key = key.trim_end();
        if !key.chars().all(is_key_char) || (!parameters::is_secret(key) && contains_secret(&value))
        {
            return Err(SYNTAX);
        }
        if !parameters::is_known(key) {
            return Err(
                "a key is not supported; the usual ones are host, port, dbname, user, \
                password, sslmode, sslrootcert and options",
            );
        }
        let value: String = byte_serialize(value.as_bytes()).collect();
        if !value.is_empty() {
            pairs.push(format!(
                "{key}={}",
                value
                    .replace('+', "%20")
                    .replace("%2C", ",")
                    .replace("%2F", "/")
            ));
        }
        rest = after.trim_start();
    }
    if pairs.is_empty() {
        return Err(SYNTAX);
    }
    Ok(format!("postgres:///?{}", pairs.join("&")))
}

/// The value at the start of the text, and what follows. `None` if a quote is not closed.
fn value(text: &str) -> Option<(String, &str)> {
    let text = text.trim_start();
    let quoted = text.strip_prefix('\'');
    let mut chars = quoted.unwrap_or(text).chars();
    let mut value = String::new();
    loop {
        match (chars.next(), quoted) {
            (Some('\\'), _) => value.extend(chars.next()),
            (Some('\''), Some(_)) | (None, None) => break,
            (Some(c), None) if c.is_ascii_whitespace() => break,
            (Some(c), _) => value.push(c),
            (None, Some(_)) => return None,
        }
    }
    Some((value, chars.as_str()))
}

/// Every value assigned to a password-like key anywhere in the text, valid address or not.
pub fn passwords(text: &str) -> impl Iterator<Item = String> {
    text.match_indices('=').filter_map(move |(at, _)| {
        let key = text[..at].trim_end().rsplit(|c| !is_key_char(c)).next()?;
        let rest = &text[at + 1..];
        parameters::is_secret(key)
            .then(|| value(rest).map_or_else(|| rest.to_owned(), |(value, _)| value))
    })
}

/// Whether an ordinary value has swallowed a password, as after a wrong separator.
pub(crate) fn contains_secret(value: &str) -> bool {
    value.contains("://") || passwords(value).next().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_escapes_follow_libpq() {
        let url = to_url(r" host = /run/pg user='' password='a \'b\\&@' dbname=x\ y ");
        assert_eq!(
            url.unwrap(),
            "postgres:///?host=/run/pg&password=a%20%27b%5C%26%40&dbname=x%20y"
        );
        for invalid in ["host=", "host='a", "host=a b", "hots=a"] {
            assert!(to_url(invalid).is_err(), "{invalid}");
        }
    }
}
