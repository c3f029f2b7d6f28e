//! The registry client.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use aedile_clock::SharedClock;
use bytes::Bytes;
use http::HeaderValue;
use oci_client::Client;
use oci_client::client::{ClientConfig, ClientProtocol};
use oci_client::secrets::RegistryAuth;
use tokio::io::AsyncWrite;

use super::error::{classify, transient};
use super::{Credentials, OciReference, Package, layout};
use crate::{SupplyError, check_signature_text, sha256_hex};

/// Connection options for a [`Registry`].
#[derive(Clone, Debug)]
pub struct RegistryOptions {
    /// Use plain HTTP instead of TLS. Intended for local registries.
    pub plain_http: bool,
    /// Explicit credentials. Without them the client tries `docker_config`, then anonymous
    /// access.
    pub credentials: Option<Credentials>,
    /// The file that `docker login` writes.
    pub docker_config: Option<PathBuf>,
    /// The maximum size of a pulled module, in bytes.
    pub max_module: u64,
    /// The timeout for establishing a connection.
    pub connect_timeout: Duration,
    /// The timeout for a whole pull or push.
    pub timeout: Duration,
}

impl Default for RegistryOptions {
    fn default() -> Self {
        Self {
            plain_http: false,
            credentials: None,
            docker_config: None,
            max_module: 128 << 20,
            connect_timeout: Duration::from_secs(10),
            timeout: Duration::from_secs(120),
        }
    }
}

/// A client for OCI registries.
pub struct Registry {
    client: Client,
    options: RegistryOptions,
    clock: SharedClock,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry")
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}

/// A module pulled from a registry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pulled {
    /// The artifact's reference, pinned by digest.
    pub reference: OciReference,
    /// The module's bytes.
    pub module: Vec<u8>,
    /// The module's SHA-256 in hex.
    pub digest: String,
    /// The attached minisign signature, if any. It is well formed but not verified.
    pub signature: Option<String>,
    /// The artifact's title annotation. The plugin's own manifest is authoritative.
    pub title: Option<String>,
    /// The artifact's version annotation. The plugin's own manifest is authoritative.
    pub version: Option<String>,
}

impl Registry {
    /// Creates a client.
    ///
    /// # Errors
    /// Fails if the HTTP client cannot be built, for example without root certificates.
    pub fn new(options: RegistryOptions, clock: SharedClock) -> Result<Self, SupplyError> {
        aedile_tls::install_provider();
        let protocol = if options.plain_http {
            ClientProtocol::Http
        } else {
            ClientProtocol::Https
        };
        let config = ClientConfig {
            protocol,
            // Some registries reject chunked uploads, and a module fits in one request.
            use_monolithic_push: true,
            platform_resolver: None,
            connect_timeout: Some(options.connect_timeout),
            read_timeout: Some(options.timeout),
            user_agent: concat!("aedile/", env!("CARGO_PKG_VERSION")),
            ..ClientConfig::default()
        };
        let client = Client::try_from(config).map_err(|error| SupplyError::BadAnswer {
            registry: "(any)".to_owned(),
            reason: format!("failed to create the HTTP client: {error}"),
        })?;
        Ok(Self {
            client,
            options,
            clock,
        })
    }

    /// Pulls a module. A tag is resolved once, and the result is pinned by digest.
    ///
    /// # Errors
    /// Fails if the registry is unreachable or denies access, or if the artifact is
    /// missing, is not a Wasm artifact, is too large or does not match its digest.
    pub async fn pull(&self, reference: &OciReference) -> Result<Pulled, SupplyError> {
        self.with_timeout(reference, self.do_pull(reference)).await
    }

    async fn do_pull(&self, reference: &OciReference) -> Result<Pulled, SupplyError> {
        let failed = |error| classify(&error, reference);
        let auth = self.auth(reference)?;
        let (manifest, _) = self
            .client
            .pull_manifest_raw(reference.inner(), &auth, &layout::ACCEPTED)
            .await
            .map_err(failed)?;
        let pinned = reference.pinned(&format!("sha256:{}", sha256_hex(&manifest)));
        if let Some(requested) = reference
            .digest()
            .filter(|requested| Some(*requested) != pinned.digest())
        {
            return Err(SupplyError::WrongDigest {
                place: format!("the manifest returned by {}", reference.registry()),
                found: pinned.digest().unwrap_or_default().to_owned(),
                expected: requested.to_owned(),
            });
        }
        let descriptor = layout::read(&manifest, &reference.to_string())?;
        let limit = self.options.max_module;
        if descriptor.size > limit {
            return Err(SupplyError::TooLarge {
                place: format!("the module at {reference}"),
                size: descriptor.size,
                limit,
            });
        }
        let mut module = BoundedBuffer::new(descriptor.size);
        let layer = descriptor.digest.as_str();
        let pulled = self.client.pull_blob(reference.inner(), layer, &mut module);
        let pulled = pulled.await;
        if module.exceeded {
            return Err(SupplyError::BadAnswer {
                registry: reference.registry().to_owned(),
                reason: format!(
                    "layer {layer} exceeds the {} bytes declared in its manifest",
                    descriptor.size
                ),
            });
        }
        pulled.map_err(failed)?;
        let digest = sha256_hex(&module.bytes);
        if format!("sha256:{digest}") != descriptor.digest {
            return Err(SupplyError::WrongDigest {
                place: format!("the module at {reference}"),
                found: format!("sha256:{digest}"),
                expected: descriptor.digest,
            });
        }
        if let Some(signature) = &descriptor.signature {
            check_signature_text(signature, &format!("the signature at {reference}"))?;
        }
        Ok(Pulled {
            reference: pinned,
            module: module.bytes,
            digest,
            signature: descriptor.signature,
            title: descriptor.title,
            version: descriptor.version,
        })
    }

    /// Pushes a module under a tag and returns its reference pinned by digest. Blobs that
    /// the registry already has are not uploaded.
    ///
    /// # Errors
    /// Fails if the reference has a digest or no tag, or if the registry is unreachable,
    /// denies access or stores different content.
    pub async fn push(
        &self,
        reference: &OciReference,
        package: &Package,
    ) -> Result<OciReference, SupplyError> {
        if reference.is_pinned() || reference.tag().is_none() {
            return Err(SupplyError::BadReference {
                text: reference.to_string(),
                reason: "a push needs a tag and no digest".to_owned(),
            });
        }
        if let Some(signature) = &package.signature {
            check_signature_text(signature, "the signature to be pushed")?;
        }
        self.with_timeout(reference, self.do_push(reference, package))
            .await
    }

    async fn do_push(
        &self,
        reference: &OciReference,
        package: &Package,
    ) -> Result<OciReference, SupplyError> {
        let failed = |error| classify(&error, reference);
        let blobs = package.blobs()?;
        let auth = self.auth(reference)?;
        self.client
            .store_auth_if_needed(reference.inner().resolve_registry(), &auth)
            .await;
        let module = Bytes::copy_from_slice(&package.module);
        for (digest, bytes) in [
            (&blobs.module_digest, module),
            (&blobs.config_digest, Bytes::from(blobs.config)),
        ] {
            // Push-only credentials may fail this check. Upload the blob in that case.
            let exists = self.client.blob_exists(reference.inner(), digest).await;
            if !exists.unwrap_or(false) {
                self.client
                    .push_blob(reference.inner(), bytes, digest)
                    .await
                    .map_err(failed)?;
            }
        }
        self.client
            .push_manifest_raw(
                reference.inner(),
                blobs.manifest,
                HeaderValue::from_static(layout::MANIFEST),
            )
            .await
            .map_err(failed)?;
        let pinned = reference.pinned(&blobs.manifest_digest);
        self.client
            .fetch_manifest_digest(pinned.inner(), &auth)
            .await
            .map_err(failed)?;
        Ok(pinned)
    }

    fn auth(&self, reference: &OciReference) -> Result<RegistryAuth, SupplyError> {
        let credentials = match (&self.options.credentials, &self.options.docker_config) {
            (Some(credentials), _) => Some(credentials.clone()),
            (None, Some(path)) => Credentials::from_docker_config(path, reference.registry())?,
            (None, None) => None,
        };
        Ok(credentials.map_or(RegistryAuth::Anonymous, Credentials::auth))
    }

    async fn with_timeout<T>(
        &self,
        reference: &OciReference,
        work: impl Future<Output = Result<T, SupplyError>>,
    ) -> Result<T, SupplyError> {
        let limit = self.options.timeout;
        self.clock
            .timeout(limit, work)
            .await
            .unwrap_or_else(|elapsed| Err(transient(reference, &elapsed.to_string())))
    }
}

/// A buffer that rejects writes beyond the declared size.
struct BoundedBuffer {
    bytes: Vec<u8>,
    limit: u64,
    exceeded: bool,
}

impl BoundedBuffer {
    fn new(limit: u64) -> Self {
        Self {
            bytes: Vec::new(),
            limit,
            exceeded: false,
        }
    }
}

impl AsyncWrite for BoundedBuffer {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if (self.bytes.len() + bytes.len()) as u64 > self.limit {
            self.exceeded = true;
            return Poll::Ready(Err(io::Error::other("the blob exceeds its declared size")));
        }
        self.bytes.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
