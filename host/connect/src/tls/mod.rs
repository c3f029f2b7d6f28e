//! TLS to a database, with the checks that the server's own client makes.

pub(crate) mod binding;
mod chain;
mod host_name;
mod verifier;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use sqlx::error::BoxDynError;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use self::chain::Authority;
use self::verifier::{Trust, Verifier};
use crate::mask::HIDDEN;
use crate::transport::{Socket, bare_host};

/// The source of certificates or of a key.
#[derive(Clone)]
pub(crate) enum Pem {
    File(PathBuf),
    Text(String),
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HIDDEN)
    }
}

impl Pem {
    /// Reads at least one item. `what` describes them.
    fn read<T: PemObject>(&self, what: &str) -> Result<Vec<T>, String> {
        let (text, source) = match self {
            Self::File(path) => {
                let name = path.display().to_string();
                let text =
                    fs::read(path).map_err(|error| format!("cannot read {name}: {error}"))?;
                (text, name)
            }
            Self::Text(text) => (text.clone().into_bytes(), "the variable".to_owned()),
        };
        match T::pem_slice_iter(&text).collect::<Result<Vec<_>, _>>() {
            Ok(items) if !items.is_empty() => Ok(items),
            _ => Err(format!("{source} has no {what} in PEM format")),
        }
    }
}

/// What the server's certificate must prove.
#[derive(Clone, Debug)]
pub(crate) enum Check {
    Nothing,
    /// That this authority, and no other, has issued it.
    Issuer(Pem),
    /// The same, and that it is for the host.
    IssuerAndHost(Pem),
    /// That one of the system's authorities has issued it for the host.
    System,
}

/// Whose rules apply where the clients differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Client {
    Libpq,
    Mysql,
}

/// The TLS settings of a connection. Its files are read for each handshake.
#[derive(Clone, Debug)]
pub(crate) struct Tls {
    pub(crate) client: Client,
    pub(crate) check: Check,
    /// The revocation lists of a named authority.
    pub(crate) revocations: Option<Pem>,
    /// The client's certificate and its key.
    pub(crate) identity: Option<(Pem, Pem)>,
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
    pub(crate) sends_host_name: bool,
}

impl Tls {
    pub(crate) fn new(client: Client, check: Check) -> Self {
        Self {
            client,
            check,
            revocations: None,
            identity: None,
            versions: rustls::ALL_VERSIONS.to_vec(),
            sends_host_name: true,
        }
    }

    pub(crate) async fn handshake(
        &self,
        socket: Box<dyn Socket>,
        host: &str,
    ) -> io::Result<TlsStream<Box<dyn Socket>>> {
        let tls = self.clone();
        let config = tokio::task::spawn_blocking(move || tls.load()).await?;
        let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
        let name = ServerName::try_from(bare_host(host).to_owned()).map_err(io::Error::other)?;
        connector.connect(name, socket).await
    }

    /// Blocks.
    fn load(&self) -> Result<ClientConfig, BoxDynError> {
        let provider = Arc::new(aedile_tls::provider());
        let verifier = Verifier {
            trust: self.trust()?,
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&self.versions)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let chain = certificate.read::<CertificateDer>("certificate")?;
                if let (Client::Libpq, Pem::File(path)) = (self.client, key) {
                    require_private(path)?;
                }
                let key = key
                    .read::<PrivateKeyDer>("unencrypted private key")?
                    .remove(0);
                let key = provider.key_provider.load_private_key(key)?;
                // `with_client_auth_cert` would refuse a certificate of version 1.
                let identity = SingleCertAndKey::from(CertifiedKey::new(chain, key));
                builder.with_client_cert_resolver(Arc::new(identity))
            }
        };
        config.enable_sni = self.sends_host_name;
        if self.client == Client::Libpq {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(config)
    }

    fn trust(&self) -> Result<Trust, String> {
        let (file, host_rule) = match &self.check {
            Check::Nothing => return Ok(Trust::Anyone),
            Check::System => {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                return Ok(Trust::System(roots));
            }
            Check::Issuer(file) => (file, None),
            Check::IssuerAndHost(file) => (file, Some(self.client)),
        };
        let lists = self.revocations.as_ref();
        let authority = Authority {
            certificates: file.read("certificate")?,
            revocations: lists.map_or(Ok(Vec::new()), |lists| lists.read("revocation list"))?,
        };
        Ok(Trust::Named(authority, host_rule))
    }
}

/// libpq lets only a file of root be readable by its group.
fn require_private(key: &Path) -> Result<(), String> {
    let forbidden = |owner| if owner == 0 { 0o037 } else { 0o077 };
    if fs::metadata(key).is_ok_and(|file| file.mode() & forbidden(file.uid()) != 0) {
        return Err(format!(
            "others can access the key {}; give it mode 600, or 640 if root owns it",
            key.display()
        ));
    }
    Ok(())
}
