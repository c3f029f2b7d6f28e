//! Exports tick traces to an OpenTelemetry collector over OTLP/HTTP.
//!
//! The SDK's background thread batches spans and sends them every few seconds on its own
//! small runtime, isolated from maintenance work. Spans that cannot be delivered are
//! dropped.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use opentelemetry::trace::{Status, TracerProvider as _};
use opentelemetry::{KeyValue, Value};
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{
    Protocol, RetryPolicy, SpanExporter, WithExportConfig as _, WithHttpConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider, SpanData};
use tokio::runtime::{Builder, Runtime};
use tracing::Subscriber;
use tracing_opentelemetry::OpenTelemetryLayer;
use tracing_subscriber::registry::LookupSpan;
use url::Url;

use crate::config::{Config, ConfigError};
use crate::{secrets, settings, version};

/// Timeout of one export request.
const ANSWER: Duration = Duration::from_secs(5);

/// Timeout for flushing spans at shutdown.
const LAST: Duration = Duration::from_secs(2);

/// A running trace exporter.
#[derive(Debug)]
pub(crate) struct Traces {
    provider: SdkTracerProvider,
}

impl Traces {
    /// Starts exporting traces under the node's name.
    pub(crate) fn start(collector: &Url, node: String) -> anyhow::Result<Self> {
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(Collector::new(collector)?)
            .with_endpoint(collector.as_str())
            .with_protocol(Protocol::HttpBinary)
            .with_timeout(ANSWER)
            // The next spans are due in a few seconds.
            .with_retry_policy(RetryPolicy::disabled())
            .build()?;
        let about = Resource::builder()
            .with_service_name("aedile")
            .with_attributes([
                KeyValue::new("service.version", version::NUMBER),
                KeyValue::new("service.instance.id", node),
            ])
            .build();
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(Masked(exporter))
            .with_resource(about)
            .build();
        Ok(Self { provider })
    }

    /// The `tracing` layer that feeds this exporter.
    pub(crate) fn layer<S>(&self) -> OpenTelemetryLayer<S, SdkTracer>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        tracing_opentelemetry::layer()
            .with_tracer(self.provider.tracer("aedile"))
            .with_location(false)
            .with_threads(false)
            .with_tracked_inactivity(false)
    }

    /// Flushes the remaining spans, with a short timeout.
    pub(crate) fn finish(self) {
        // Export failures have already been logged.
        let _ = self.provider.shutdown_with_timeout(LAST);
    }
}

impl Config {
    /// The collector's URL, with the default path filled in.
    pub(crate) fn collector(&self) -> Result<Option<Url>, ConfigError> {
        let Some(text) = self.text(settings::OTLP) else {
            return Ok(None);
        };
        let mut url = match Url::parse(text) {
            Ok(url) if matches!(url.scheme(), "http" | "https") && url.has_host() => url,
            _ => {
                let reason =
                    "expected an HTTP or HTTPS URL, such as http://127.0.0.1:4318".to_owned();
                return Err(self.invalid(settings::OTLP, reason));
            }
        };
        if url.path() == "/" {
            url.set_path("/v1/traces");
        }
        Ok(Some(url))
    }
}

/// An exporter wrapper that masks secrets in spans.
#[derive(Debug)]
struct Masked(SpanExporter);

impl opentelemetry_sdk::trace::SpanExporter for Masked {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        for span in &mut batch {
            for attribute in &mut span.attributes {
                if let Value::String(text) = &attribute.value {
                    let masked = secrets::mask(text.as_str()).into_owned();
                    attribute.value = masked.into();
                }
            }
            if let Status::Error { description } = &span.status {
                span.status = Status::error(secrets::mask(description).into_owned());
            }
        }
        self.0.export(batch).await
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.0.set_resource(resource);
    }
}

/// HTTP client for the collector. Its only caller is a thread outside any Tokio runtime.
#[derive(Debug)]
struct Collector {
    client: reqwest::Client,
    runtime: Runtime,
    /// The address for log messages. The rest of the URL may contain secrets.
    shown: String,
    /// The result of the last export, kept so that only changes are logged.
    takes: AtomicBool,
}

impl Collector {
    fn new(url: &Url) -> anyhow::Result<Self> {
        aedile_tls::install_provider();
        let client = reqwest::Client::builder()
            .timeout(ANSWER)
            // Nothing polls idle connections, so a closed one would go unnoticed.
            .pool_max_idle_per_host(0)
            .build()?;
        Ok(Self {
            client,
            runtime: Builder::new_current_thread().enable_all().build()?,
            shown: url.origin().ascii_serialization(),
            takes: AtomicBool::new(true),
        })
    }

    async fn send(&self, request: Request<Bytes>) -> reqwest::Result<Response<Bytes>> {
        let (head, body) = request.into_parts();
        // Rebuild the request from its URL so that credentials in the URL are used.
        let request = self.client.request(head.method, head.uri.to_string());
        let answer = request.headers(head.headers).body(body).send().await?;
        let mut response = Response::new(Bytes::new());
        *response.status_mut() = answer.status();
        *response.headers_mut() = answer.headers().clone();
        *response.body_mut() = answer.bytes().await?;
        Ok(response)
    }

    /// Logs once when exports start failing and once when they recover.
    fn note(&self, error: Option<String>) {
        match error {
            Some(reason) if self.takes.swap(false, Ordering::Relaxed) => {
                tracing::warn!(
                    %reason,
                    "cannot send traces to the collector at {}; dropping them until it recovers",
                    self.shown
                );
            }
            None if !self.takes.swap(true, Ordering::Relaxed) => {
                tracing::info!("the collector at {} accepts traces again", self.shown);
            }
            _ => {}
        }
    }
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let answer = self.runtime.block_on(self.send(request));
        let answer = answer.map_err(anyhow::Error::from);
        self.note(match &answer {
            Ok(answer) if answer.status().is_success() => None,
            Ok(answer) => Some(format!("HTTP {}", answer.status())),
            Err(error) => Some(error.root_cause().to_string()),
        });
        Ok(answer?)
    }
}
