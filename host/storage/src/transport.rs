//! HTTP connections to an S3 service: certificates, proxies and timeouts.

use std::time::Duration;

use aedile_clock::SharedClock;
use object_store::client::{HttpClient, HttpConnector, ReqwestConnector};
use object_store::{Certificate, ClientConfigKey, ClientOptions};
use url::{Host, Url};

use crate::StoreOptions;
use crate::environment::{Variables, read_settings};
use crate::wire::RecordingClient;

/// Creates the HTTP clients of a store.
#[derive(Debug)]
pub(crate) struct Connector {
    /// Bypass `HTTP_PROXY` and `HTTPS_PROXY`: a proxy cannot reach this machine's loopback.
    direct: bool,
    connect_timeout: Duration,
    /// PEM certificates to trust in addition to the system's.
    ca_bundle: Vec<u8>,
    allow_invalid_certificates: bool,
    /// The caller's own transport.
    given: Option<HttpClient>,
    /// Requests are not signed, so no credentials are fetched.
    unsigned: bool,
    clock: SharedClock,
}

impl Connector {
    pub(crate) fn new(
        endpoint: Option<&Url>,
        variables: &Variables,
        options: &StoreOptions,
        clock: &SharedClock,
    ) -> Self {
        aedile_tls::install_provider();
        let ca_bundle = variables.get("AWS_CA_BUNDLE").and_then(|path| {
            read_settings(path.as_ref())
                .inspect_err(|error| {
                    tracing::warn!("AWS_CA_BUNDLE: {path} cannot be read: {error}")
                })
                .ok()
        });
        Self {
            direct: endpoint.is_some_and(is_loopback) && variables.get("AWS_PROXY_URL").is_none(),
            connect_timeout: options.connect_timeout,
            ca_bundle: ca_bundle.unwrap_or_default(),
            allow_invalid_certificates: variables.is_true("AWS_ALLOW_INVALID_CERTIFICATES"),
            given: options.http.clone(),
            unsigned: variables.is_true("AWS_SKIP_SIGNATURE"),
            clock: clock.clone(),
        }
    }

    /// The library's connector cannot turn proxies off.
    fn without_proxy(&self, options: &ClientOptions) -> reqwest::Result<reqwest::Client> {
        let builder = reqwest::Client::builder()
            .no_proxy()
            .http1_only()
            .danger_accept_invalid_certs(self.allow_invalid_certificates)
            .connect_timeout(self.connect_timeout);
        let extra = reqwest::Certificate::from_pem_bundle(&self.ca_bundle)?;
        // Plain HTTP must work on a machine without system certificates.
        match options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .as_deref()
        {
            Some("true") => builder.tls_certs_only(extra).build(),
            _ => builder.tls_certs_merge(extra).build(),
        }
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let inner = if let Some(given) = &self.given {
            given.clone()
        } else if self.direct {
            let client = self.without_proxy(options);
            HttpClient::new(client.map_err(|source| object_store::Error::Generic {
                store: "S3",
                source: Box::new(source),
            })?)
        } else {
            let extra = Certificate::from_pem_bundle(&self.ca_bundle)?.into_iter();
            let options = extra.fold(options.clone(), ClientOptions::with_root_certificate);
            ReqwestConnector::default().connect(&options)?
        };
        Ok(HttpClient::new(RecordingClient {
            inner,
            unsigned: self.unsigned,
            clock: self.clock.clone(),
        }))
    }
}

fn is_loopback(url: &Url) -> bool {
    match url.host() {
        Some(Host::Domain(name)) => name == "localhost" || name.ends_with(".localhost"),
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_is_recognised() {
        for (url, loopback) in [
            ("http://127.0.0.1:9000", true),
            ("http://[::1]:9000", true),
            ("http://localhost", true),
            ("http://minio.localhost:1", true),
            ("http://10.0.0.1", false),
            ("https://localhost.example.com", false),
        ] {
            assert_eq!(
                is_loopback(&Url::parse(url).expect("a URL")),
                loopback,
                "{url}"
            );
        }
    }
}
