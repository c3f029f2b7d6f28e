//! Hides secrets in a database address, valid or not.

use url::form_urlencoded;

use crate::{dsn, parameters};

pub(crate) const HIDDEN: &str = "***";

/// The address without its secrets. Parts that cannot be interpreted are hidden too.
pub fn mask(text: &str) -> String {
    if dsn::is_dsn(text) {
        return dsn::to_url(text).map_or_else(|_| HIDDEN.to_owned(), |url| mask(&url));
    }
    let (base, query) = text.split_once('?').unwrap_or((text, ""));
    // An `@` in the query may end a password with an unencoded `?`.
    let spilled = query.contains('@');
    let mut shown =
        if base.starts_with("sqlite:") || (base.starts_with("file:") && !base.contains('@')) {
            base.to_owned()
        } else {
            mask_base(base, spilled)
        };
    if spilled || (!query.is_empty() && dsn::passwords(base).next().is_some()) {
        shown += "?***";
    } else if !query.is_empty() {
        let pairs: Vec<String> = query.split('&').map(mask_pair).collect();
        shown = format!("{shown}?{}", pairs.join("&"));
    }
    shown
}

/// Mask what precedes the query.
fn mask_base(base: &str, spilled: bool) -> String {
    let Some((scheme, rest)) = base
        .split_once("://")
        .filter(|(scheme, _)| !scheme.contains(['=', '@']))
    else {
        return if base.contains([':', '=', '@']) {
            HIDDEN
        } else {
            base
        }
        .to_owned();
    };
    if dsn::passwords(rest).next().is_some() {
        return format!("{scheme}://{HIDDEN}");
    }
    // Without an `@`, what follows a colon is shown only if it is a port.
    let end = rest
        .rfind('@')
        .or((spilled || !has_numeric_ports(rest)).then_some(rest.len()));
    let (login, host) = rest.split_at(end.unwrap_or(0));
    match login.split_once(':') {
        Some((user, _)) => format!("{scheme}://{user}:{HIDDEN}{host}"),
        None => base.to_owned(),
    }
}

fn has_numeric_ports(rest: &str) -> bool {
    let hosts = rest.split('/').next().unwrap_or_default();
    hosts.split(',').all(|host| {
        let host = host.rsplit(']').next().unwrap_or_default();
        host.split_once(':')
            .is_none_or(|(_, port)| port.parse::<u16>().is_ok())
    })
}

fn mask_pair(pair: &str) -> String {
    match form_urlencoded::parse(pair.as_bytes()).next() {
        None => String::new(),
        Some((key, _)) if !parameters::is_known(&key) => HIDDEN.to_owned(),
        Some((key, value)) if parameters::is_secret(&key) || dsn::contains_secret(&value) => {
            format!("{key}={HIDDEN}")
        }
        Some(_) => pair.to_owned(),
    }
}

/// Whether part of a password may have ended up in another parameter of the URL.
pub(crate) fn has_stray_secret(url: &str) -> bool {
    url.split_once('?').is_some_and(|(_, query)| {
        query.contains('@')
            || form_urlencoded::parse(query.as_bytes())
                .any(|(_, value)| dsn::contains_secret(&value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DatabaseUrl;

    #[test]
    fn no_spelling_shows_the_password() {
        for text in [
            "host=h password=hunter2",
            "host=h password = 'a hunter2'",
            "host=h password=a hunter2",
            "host=h password=a hunter2=b",
            "host=h password='hunter2",
            "host=h user= password=hunter2",
            "host=h port=x password=hunter2",
            "host=h;password=hunter2",
            "\"host=h password=hunter2\"",
            "Server=h;User Id=u;Pwd=hunter2",
            "dbname=postgres://u:hunter2@h",
            "URL=postgres://u:hunter2@h",
            "u:hunter2@tcp(h)/db",
            "jdbc:postgresql://h/db?password=hunter2",
            "postgres:/u:hunter2@h",
            "postgres://u:hunter2/db",
            "postgres://u:hunter2@a,b:x/db",
            "postgres://u:1?hunter2=x@h/db",
            "postgres://u:a#hunter2@h/db",
            "postgres://h/db password=a@hunter2",
            "postgres://h/db&password=hunter2",
            "postgres://h/db?%70assword=hunter2",
            "postgres://h/db?pasword=hunter2",
            "postgres://h/db?password=a&hunter2",
            "postgres://h/db?sslpassword=hunter2",
            "postgres://h/db?sslmode=require;password=hunter2",
            "mysql://h/db?pwd=hunter2",
            "mysql://h/db?password=a&hunter2",
            "mysql://u:1/a?hunter2=x@h/db",
            "sqlite:a.db?key=hunter2",
        ] {
            let parsed = text.parse::<DatabaseUrl>();
            let mut shown = format!("{} {parsed:?}", mask(text));
            if let Ok(url) = parsed {
                shown += &crate::url_warnings(&url).concat();
            }
            assert!(!shown.contains("hunter2"), "{text}: {shown}");
        }
    }

    #[test]
    fn the_rest_stays_readable() {
        for text in [
            "sqlite:a@b.db",
            "./meta.db",
            "postgres://u@h:1/db",
            "postgres://[::1]:1,b/db?sslmode=require",
        ] {
            assert_eq!(mask(text), text);
        }
        assert_eq!(
            mask("postgres://u:s@cr:et@h:1/db"),
            "postgres://u:***@h:1/db"
        );
        assert_eq!(mask("postgres://u:a@b?secret@h"), "postgres://u:***@b?***");
    }
}
