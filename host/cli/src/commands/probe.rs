//! `aedile probe`: checks the liveness or readiness of the local node.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use aedile_admin::Token;
use reqwest::StatusCode;
use reqwest::redirect::Policy;
use serde_json::Value;

use crate::args::Probe;
use crate::config::Config;
use crate::exit::{Exit, Unhealthy};
use crate::{commands, output, settings};

/// Timeout of one request.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum response size, in bytes.
const MAX_RESPONSE: usize = 64 << 10;

/// Probes the node and prints the result.
pub(crate) async fn run(config: &Config, probe: Probe) -> anyhow::Result<Exit> {
    let what = probe.as_str();
    let Some(listens) = config.admin_address()? else {
        let reason = "cannot probe a node whose admin listener is off".to_owned();
        return Err(config.invalid(settings::ADMIN, reason).into());
    };
    let address = reachable(listens);
    let (status, body) = fetch(address, what, None).await?;
    let Err(reason) = check_response(status, &body) else {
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
    let (status, body) = fetch(address, what, Some(token)).await.ok()?;
    if status == StatusCode::UNAUTHORIZED {
        return None;
    }
    check_response(status, &body).err()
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
) -> Result<(StatusCode, Vec<u8>), Unhealthy> {
    let asked = exchange(format!("http://{address}/{what}z"), token);
    match commands::clock().timeout(TIMEOUT, asked).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) if error.is_connect() => {
            let error = anyhow::Error::new(error);
            let cause = error.root_cause();
            Err(Unhealthy(format!(
                "cannot reach a node at http://{address}: {cause}"
            )))
        }
        Ok(Err(_)) => Err(Unhealthy(format!(
            "not {what}: the response is not from an Aedile node"
        ))),
        Err(_) => Err(Unhealthy(format!(
            "the node at http://{address} did not respond within {} s",
            TIMEOUT.as_secs()
        ))),
    }
}

async fn exchange(url: String, token: Option<&Token>) -> reqwest::Result<(StatusCode, Vec<u8>)> {
    aedile_tls::install_provider();
    // The token must go only to the node, and a container may have no CA certificates.
    let client = reqwest::Client::builder()
        .no_proxy()
        .redirect(Policy::none())
        .tls_certs_only([])
        .build()?;
    let mut request = client.get(url);
    if let Some(token) = token {
        request = request.bearer_auth(token.expose());
    }
    let mut response = request.send().await?;
    let mut body = Vec::new();
    while body.len() < MAX_RESPONSE
        && let Some(chunk) = response.chunk().await?
    {
        body.extend_from_slice(&chunk);
    }
    Ok((response.status(), body))
}

/// Returns the reason if a response reports a failure.
fn check_response(status: StatusCode, body: &[u8]) -> Result<(), String> {
    if status == StatusCode::OK {
        return Ok(());
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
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
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;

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
        assert_eq!(check_response(StatusCode::OK, b"{}"), Ok(()));
        let unavailable = StatusCode::SERVICE_UNAVAILABLE;
        let body = "{\"checks\": [\
                      {\"name\": \"log\", \"ok\": true}, \
                      {\"name\": \"storage\", \"ok\": false, \"reason\": \"denied\"}, \
                      {\"name\": \"lease\", \"ok\": false, \"reason\": \"dead\"}]}";
        let text = "storage: denied; lease: dead".to_owned();
        assert_eq!(check_response(unavailable, body.as_bytes()), Err(text));
        let silent = body.replace("\"dead\"", "null");
        let text = check_response(unavailable, silent.as_bytes()).expect_err("it is not ready");
        assert!(
            text.contains("lease; details require the admin token"),
            "{text}"
        );
        let text = "HTTP 404 Not Found".to_owned();
        assert_eq!(check_response(StatusCode::NOT_FOUND, b"x"), Err(text));
    }

    #[tokio::test]
    async fn another_protocol_is_not_taken_for_a_node() {
        for foreign in ["", "SSH-2.0-OpenSSH_9.2\r\n", "HTTP/1.1"] {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let address = listener.local_addr().expect("an address");
            let serve = async {
                let (mut stream, _) = listener.accept().await.expect("the probe");
                stream.write_all(foreign.as_bytes()).await.expect("sent");
            };
            let (fetched, ()) = tokio::join!(fetch(address, "live", None), serve);
            let Unhealthy(text) = fetched.expect_err(foreign);
            assert!(
                text.ends_with("the response is not from an Aedile node"),
                "{text}"
            );
        }
    }
}
