//! The HTTP clients of a bucket, built from its location, the options and the
//! environment.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{HttpClient, HttpConnector as _};
use object_store::{BackoffConfig, ClientConfigKey, ClientOptions, RetryConfig};
use url::{Host, Url};

use crate::environment::Variables;
use crate::response::line;
use crate::rotation::ProfileKeys;
use crate::transport::Connector;
use crate::{S3Location, StorageError, StorageUri, StoreOptions};

/// The time limit of a server-side copy, which takes longer the larger the object is.
pub(crate) const COPY_TIMEOUT: Duration = Duration::from_secs(300);
/// The longest that any request may take.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3600);

/// The ways to reach a bucket.
pub(crate) struct Routes {
    /// The endpoint, for messages.
    pub(crate) endpoint: String,
    /// Whether it is an S3 Express directory bucket.
    pub(crate) express: bool,
    /// Clients for the preferred addressing style.
    pub(crate) preferred: Clients,
    /// Clients for the other style, if the configuration allows both.
    pub(crate) fallback: Option<Clients>,
    /// Sends the requests that the library does not support.
    pub(crate) plain: HttpClient,
    /// The region to sign those requests for.
    pub(crate) region: String,
    /// Whether they accept the charges of a Requester Pays bucket.
    pub(crate) request_payer: bool,
}

/// Clients for one bucket, with different retry policies.
pub(crate) struct Clients {
    /// For bulk deletes. Never retries, because the caller decides that.
    pub(crate) bulk: AmazonS3,
    /// For single-object deletes and plugin files. Never retries. Its own timeout is
    /// [`TRANSFER_TIMEOUT`], so callers must set theirs.
    pub(crate) single: AmazonS3,
    /// For reads. Retries within the request timeout, and has the same timeout as `single`.
    pub(crate) reader: AmazonS3,
}

impl Routes {
    pub(crate) fn build(
        uri: &StorageUri,
        location: &S3Location,
        options: &StoreOptions,
        clock: &SharedClock,
    ) -> Result<Self, StorageError> {
        let failed = |error: object_store::Error| StorageError::Failed {
            place: format!("bucket `{}`", location.bucket),
            reason: line(&error.to_string()),
        };
        let (variables, profile) = Variables::resolve(uri, options);
        let endpoint = variables.endpoint(location.endpoint.as_ref())?;
        let express = uri.is_express() || variables.is_true("AWS_S3_EXPRESS");
        let (builder, client_options) = library_settings(&variables);
        let client_options = client_options
            .with_allow_http(endpoint.as_ref().is_some_and(|url| url.scheme() == "http"))
            .with_connect_timeout(options.connect_timeout)
            .with_timeout(options.request_timeout);
        let connector = Connector::new(endpoint.as_ref(), &variables, options, clock);
        let plain = connector.connect(&client_options).map_err(failed)?;
        let mut builder = builder
            .with_bucket_name(&location.bucket)
            .with_s3_express(express)
            .with_disable_bulk_delete(false)
            .with_http_connector(connector)
            .with_client_options(client_options);
        if let Some(region) = &location.region {
            builder = builder.with_region(region);
        }
        if let Some(keys) = profile.and_then(|profile| ProfileKeys::new(profile, clock)) {
            builder = builder.with_credentials(Arc::new(keys));
        }
        let region = builder.get_config_value(&AmazonS3ConfigKey::Region);
        let endpoint = endpoint.map(|url| url.as_str().trim_end_matches('/').to_owned());
        if let Some(endpoint) = &endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        if location.path_style || location.endpoint.is_some() {
            builder = builder.with_virtual_hosted_style_request(false);
        }
        let mut preferred = Clients::build(builder.clone(), options).map_err(failed)?;
        let mut fallback = None;
        if let Some(hosted) = location
            .endpoint
            .as_ref()
            .and_then(|url| hosted_endpoint(url, location))
        {
            // PicoMQ uses path style, so that comes first unless something says otherwise.
            let hosted_first = endpoint.as_ref() == Some(&hosted)
                || variables.is_true("AWS_VIRTUAL_HOSTED_STYLE_REQUEST");
            let builder = builder
                .with_credentials(preferred.bulk.credentials().clone())
                .with_virtual_hosted_style_request(true)
                .with_endpoint(hosted);
            let mut other = Clients::build(builder, options).map_err(failed)?;
            if hosted_first {
                std::mem::swap(&mut preferred, &mut other);
            }
            fallback = Some(other);
        }
        Ok(Self {
            endpoint: endpoint.unwrap_or_else(|| "AWS".to_owned()),
            express,
            preferred,
            fallback,
            plain,
            region: region.unwrap_or_else(|| "us-east-1".to_owned()),
            request_payer: variables.is_true("AWS_REQUEST_PAYER")
                || variables
                    .get("AWS_REQUEST_PAYER")
                    .is_some_and(|value| value.eq_ignore_ascii_case("requester")),
        })
    }
}

impl Clients {
    fn build(builder: AmazonS3Builder, options: &StoreOptions) -> object_store::Result<Self> {
        let builder = builder.with_retry(retries(0, options.request_timeout));
        let bulk = builder.clone().build()?;
        let builder = builder
            .with_credentials(bulk.credentials().clone())
            .with_config(
                AmazonS3ConfigKey::Client(ClientConfigKey::Timeout),
                format!("{}s", TRANSFER_TIMEOUT.as_secs()),
            );
        let single = builder.clone().with_disable_bulk_delete(true).build()?;
        let reader = builder
            .with_retry(retries(options.read_retries, options.request_timeout))
            .build()?;
        Ok(Self {
            bulk,
            single,
            reader,
        })
    }
}

/// Apply every variable that the client library knows, as PicoMQ does, except the
/// endpoint: the library would let a variable override the URI.
fn library_settings(variables: &Variables) -> (AmazonS3Builder, ClientOptions) {
    let mut builder = AmazonS3Builder::new();
    let mut client = ClientOptions::new();
    for (name, value) in variables.iter() {
        match name.to_ascii_lowercase().parse() {
            Ok(AmazonS3ConfigKey::Endpoint | AmazonS3ConfigKey::S3Endpoint) | Err(_) => {}
            Ok(AmazonS3ConfigKey::Client(key)) => client = client.with_config(key, value),
            Ok(key) => builder = builder.with_config(key, value),
        }
    }
    (builder, client)
}

fn retries(max_retries: usize, retry_timeout: Duration) -> RetryConfig {
    RetryConfig {
        backoff: BackoffConfig {
            init_backoff: Duration::from_millis(100),
            max_backoff: Duration::from_secs(2),
            base: 2.0,
        },
        max_retries,
        retry_timeout,
    }
}

/// The virtual-hosted endpoint, with the bucket in the host name. `None` if path style is
/// required or the host is an IP address.
fn hosted_endpoint(url: &Url, location: &S3Location) -> Option<String> {
    let Some(Host::Domain(host)) = url.host() else {
        return None;
    };
    if location.path_style {
        return None;
    }
    let mut url = url.clone();
    if !host.starts_with(&format!("{}.", location.bucket)) {
        let host = format!("{}.{host}", location.bucket);
        url.set_host(Some(&host)).ok()?;
    }
    Some(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aedile_clock::SystemClock;
    use tokio::net::TcpListener;

    use super::*;
    use crate::{Credentials, StorageUri, Store};

    fn hosted(text: &str) -> Option<String> {
        let uri: StorageUri = text.parse().expect("a URI");
        let location = uri.s3().expect("S3");
        hosted_endpoint(location.endpoint.as_ref().expect("an endpoint"), location)
    }

    #[test]
    fn the_bucket_goes_into_the_host_unless_it_cannot() {
        assert_eq!(
            hosted("s3://b?endpoint=https://s3.example.com:8443").as_deref(),
            Some("https://b.s3.example.com:8443")
        );
        assert_eq!(
            hosted("s3://b?endpoint=https://b.s3.example.com").as_deref(),
            Some("https://b.s3.example.com")
        );
        assert_eq!(
            hosted("s3://b?endpoint=https://s3.example.com&pathStyle=true"),
            None
        );
        assert_eq!(hosted("s3://b?endpoint=http://127.0.0.1:9000"), None);
    }

    #[test]
    fn whoever_asks_without_a_signature_is_known() {
        for (text, unsigned) in [
            ("true", true),
            ("1", true),
            ("Yes", true),
            ("ON", true),
            ("false", false),
            ("0", false),
        ] {
            let variables = Variables::from_iter([("AWS_SKIP_SIGNATURE", text)]);
            assert_eq!(variables.is_true("AWS_SKIP_SIGNATURE"), unsigned, "{text}");
        }
    }

    #[tokio::test]
    async fn an_endpoint_without_tls_is_asked() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("its address").port();
        // Reaches this machine without being recognised as a loopback address.
        let uri = format!("s3://b?region=r&endpoint=http://0.0.0.0:{port}&pathStyle=true");
        let options = StoreOptions {
            credentials: Some(Credentials {
                access_key_id: "id".to_owned(),
                secret_access_key: "secret".to_owned(),
                session_token: None,
            }),
            ..StoreOptions::default()
        };
        let uri = uri.parse().expect("a URI");
        let store = Store::open(&uri, options, Arc::new(SystemClock)).expect("it opens");
        tokio::select! {
            biased;
            asked = listener.accept() => drop(asked.expect("a connection")),
            answer = store.head(1) => panic!("nobody was asked: {answer:?}"),
        }
    }
}
