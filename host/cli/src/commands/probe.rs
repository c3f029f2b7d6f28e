//! `aedile probe`: checks the liveness or readiness of the local node.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use aedile_admin::Token;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::args::Probe;
use crate::config::Config;
use crate::exit::{Exit, Unhealthy};
use crate::{commands, output, settings};

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum response size, in bytes.
const MAX_RESPONSE: u64 = 64 << 10;

/// Probes the node and prints the result.
pub(crate) async fn run(config: &Config, probe: Probe) -> anyhow::Result<Exit> {
    let what = probe.as_str();
    let Some(listens) = config.admin_address()? else {
        let reason = "cannot probe a node whose admin listener is off".to_owned();
        return Err(config.invalid(settings::ADMIN, reason).into());
    };
    let address = reachable(listens);
    let Err(reason) = check_response(&fetch(address, what, None).await?) else {
        output::line(what);
        return Ok(Exit::Ok);
    };
    // Read the token only after a failure, so that probing works without access to it.
    let detailed_reason = match config.admin_token() {
        Ok(Some(token)) if probe == Probe::Ready => detailed_reason(address, what, &token).await,
        _ => None,
    };
    let reason = detailed_reason.unwrap_or(reason);
    Err(Unhealthy(format!("not {what}: {reason}")).into())
}

/// Fetches the detailed reason, which requires the token. `None` if the token is rejected.
async fn detailed_reason(address: SocketAddr, what: &str, token: &Token) -> Option<String> {
    let response = fetch(address, what, Some(token)).await.ok()?;
    if response.starts_with("HTTP/1.1 401") {
        return None;
    }
    check_response(&response).err()
}

/// Maps a wildcard listen address to loopback.
fn reachable(mut listens: SocketAddr) -> SocketAddr {
    if listens.ip().is_unspecified() {
        listens.set_ip(match listens {
            SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    listens
}

/// Requests `/livez` or `/readyz`, with a timeout.
async fn fetch(
    address: SocketAddr,
    what: &str,
    token: Option<&Token>,
) -> Result<String, Unhealthy> {
    let mut request = format!("GET /{what}z HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
    if let Some(token) = token {
        request += &format!("Authorization: Bearer {}\r\n", token.expose());
    }
    request += "\r\n";
    let asked = exchange(address, &request);
    match commands::clock().timeout(TIMEOUT, asked).await {
        Ok(response) => response.map_err(|error| {
            Unhealthy(format!("cannot reach a node at http://{address}: {error}"))
        }),
        Err(_) => Err(Unhealthy(format!(
            "the node at http://{address} did not respond within {} s",
            TIMEOUT.as_secs()
        ))),
    }
}

async fn exchange(address: SocketAddr, request: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    stream.take(MAX_RESPONSE).read_to_end(&mut response).await?;
    Ok(String::from_utf8_lossy(&response).into_owned())
}

/// Returns the reason if a response reports a failure.
fn check_response(response: &str) -> Result<(), String> {
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or((response, ""));
    let status = head.lines().next().unwrap_or_default();
    let Some(("HTTP/1.1", status)) = status.split_once(' ') else {
        return Err("the response is not from an Aedile node".to_owned());
    };
    if status.starts_with("200") {
        return Ok(());
    }
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    let checks = body["checks"].as_array().into_iter().flatten();
    let failed: Vec<&Value> = checks.filter(|check| check["ok"] == false).collect();
    let redacted = failed.iter().any(|check| check["reason"].is_null());
    let failed: Vec<String> = failed
        .into_iter()
        .map(|check| {
            let name = check["name"].as_str().unwrap_or("?");
            match check["reason"].as_str() {
                Some(reason) => format!("{name}: {reason}"),
                None => name.to_owned(),
            }
        })
        .collect();
    Err(match failed.join("; ") {
        none if none.is_empty() => format!("HTTP {status}"),
        names if redacted => format!(
            "{names}; details require the admin token: pass --admin-token-file or set {}",
            settings::ADMIN_TOKEN.env
        ),
        reasons => reasons,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_listens_everywhere_is_asked_on_loopback() {
        for (listens, asked) in [
            ("0.0.0.0:7460", "127.0.0.1:7460"),
            ("[::]:1", "[::1]:1"),
            ("10.0.0.7:80", "10.0.0.7:80"),
        ] {
            let asked: SocketAddr = asked.parse().expect("an address");
            assert_eq!(reachable(listens.parse().expect("an address")), asked);
        }
    }

    #[test]
    fn a_failed_probe_names_the_failed_checks() {
        assert_eq!(check_response("HTTP/1.1 200 OK\r\n\r\n{}"), Ok(()));
        let response = "HTTP/1.1 503 Service Unavailable\r\na: b\r\n\r\n{\"checks\": [\
                      {\"name\": \"log\", \"ok\": true}, \
                      {\"name\": \"storage\", \"ok\": false, \"reason\": \"denied\"}, \
                      {\"name\": \"lease\", \"ok\": false, \"reason\": \"dead\"}]}";
        let text = "storage: denied; lease: dead".to_owned();
        assert_eq!(check_response(response), Err(text));
        let silent = response.replace("\"dead\"", "null");
        let text = check_response(&silent).expect_err("it is not ready");
        assert!(
            text.contains("lease; details require the admin token"),
            "{text}"
        );
        let text = "HTTP 404 Not Found".to_owned();
        assert_eq!(check_response("HTTP/1.1 404 Not Found\r\n\r\nx"), Err(text));
        for foreign in ["", "SSH-2.0-OpenSSH_9.2\r\n", "HTTP/1.1"] {
            let text = "the response is not from an Aedile node".to_owned();
            assert_eq!(check_response(foreign), Err(text));
        }
    }
}
