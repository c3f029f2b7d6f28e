//! What a MariaDB or MySQL URL means for a session.

use std::time::Duration;

use aedile_clock::SharedClock;
use sqlx::{Connection as _, Executor as _, Row as _};

use crate::parameters::Query;
use crate::postgres::locate::within;
use crate::{DatabaseUrl, MysqlServer};

/// The parameters of a URL that apply to a job's session. The metadata's sessions have their own.
#[derive(Debug, PartialEq, Eq)]
pub struct MysqlSession {
    /// An offset or the name of a zone, which needs no escaping.
    pub time_zone: Option<String>,
    /// A collation of `utf8mb4`, which needs none either.
    pub collation: Option<String>,
}

impl MysqlSession {
    /// Reads the parameters, and leaves out those that the URL's warnings name.
    pub fn of(server: &MysqlServer) -> Self {
        let (_, query) = Query::split(server.expose());
        Self {
            time_zone: query.get(&["timezone", "time-zone"]).and_then(time_zone),
            collation: query.get(&["collation"]).and_then(collation),
        }
    }
}

/// A warning if the value of a session's parameter has no effect.
pub(crate) fn warning(key: &str, value: &str) -> Option<String> {
    let is_utf8 = matches!(&*value.to_ascii_lowercase(), "utf8mb4" | "utf8");
    let expected = match key {
        "timezone" | "time-zone" if time_zone(value).is_none() => "an offset or the name of a zone",
        "collation" if collation(value).is_none() => "a collation of utf8mb4",
        "charset" if !is_utf8 => "utf8mb4",
        _ => return None,
    };
    Some(format!(
        "the connection parameter `{key}` is ignored, because its value is not {expected}"
    ))
}

fn time_zone(value: &str) -> Option<String> {
    // A plus that is not encoded arrives as a space.
    let zone = value.replace(' ', "+");
    match &*zone.to_ascii_lowercase() {
        // The server knows a name only if its tables of zones are loaded.
        "z" | "utc" | "etc/utc" => Some("+00:00".to_owned()),
        // Other clients use these for their own zone.
        "" | "local" | "auto" => None,
        _ => is_plain(&zone).then_some(zone),
    }
}

fn collation(value: &str) -> Option<String> {
    let name = value.to_ascii_lowercase();
    (name.starts_with("utf8mb4_") && is_plain(&name)).then_some(name)
}

fn is_plain(value: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+-:/_".contains(c);
    value.chars().all(is_allowed)
}

/// Warns of a login that works only because the server has cached its password. It connects, and
/// says nothing if that fails.
pub async fn login_warning(url: &DatabaseUrl, clock: &SharedClock) -> Option<&'static str> {
    const LIMIT: Duration = Duration::from_secs(3);
    let DatabaseUrl::Mariadb(server) = url else {
        return None;
    };
    let depends = within(clock, LIMIT, depends_on_cache(server)).await.ok()?;
    depends.then_some(
        "the login uses caching_sha2_password without TLS, so it fails whenever the server has \
         not cached its password, as after a restart; enable TLS, or connect through a socket",
    )
}

async fn depends_on_cache(server: &MysqlServer) -> Result<bool, sqlx::Error> {
    if server.address().get_socket().is_some() || server.password.is_empty() {
        return Ok(false);
    }
    let mut connection = server.connect().await?;
    let facts = "SHOW SESSION STATUS LIKE 'Ssl_cipher'; SHOW CREATE USER CURRENT_USER()";
    let facts = connection.fetch_all(facts).await?;
    connection.close().await?;
    let [cipher, login] = &facts[..] else {
        return Ok(false);
    };
    let is_encrypted = !cipher.try_get_unchecked::<&[u8], _>(1)?.is_empty();
    let login = String::from_utf8_lossy(login.try_get_unchecked(0)?);
    Ok(!is_encrypted && login.contains("caching_sha2_password"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_takes_effect_or_causes_a_warning() {
        for (parameter, expected) in [
            ("timezone=%2B09:00", Some("+09:00")),
            ("timezone=+09:00", Some("+09:00")),
            ("time-zone=Z", Some("+00:00")),
            ("timezone=Europe/Paris", Some("Europe/Paris")),
            ("timezone=local", None),
            ("timezone=a'b", None),
            ("collation=UTF8MB4_bin", Some("utf8mb4_bin")),
            ("collation=latin1_bin", None),
            ("charset=latin1", None),
        ] {
            let url = format!("mysql://h/d?{parameter}");
            let session = MysqlSession::of(&MysqlServer::parse(&url).unwrap());
            let applied = session.time_zone.or(session.collation);
            assert_eq!(applied.as_deref(), expected, "{parameter}");
            assert_eq!(
                crate::mariadb::warnings(&url).is_empty(),
                expected.is_some()
            );
        }
    }
}
