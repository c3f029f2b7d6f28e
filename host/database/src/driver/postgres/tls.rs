//! TLS with the same checks as the metadata's driver makes for each `sslmode`.

use std::sync::Arc;

use aedile_sql::internal::{Pem, Tls};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use sqlx::error::BoxDynError;
use sqlx::postgres::PgSslMode;

/// Reads the files, and so blocks.
pub(super) fn load(tls: &Tls) -> Result<ClientConfig, BoxDynError> {
    let provider = Arc::new(aedile_tls::provider());
    let verifier = Verifier {
        check: match tls.mode {
            PgSslMode::VerifyFull => Check::ChainAndName(roots(tls)?),
            PgSslMode::VerifyCa => Check::Chain(roots(tls)?),
            _ => Check::Nothing,
        },
        algorithms: provider.signature_verification_algorithms,
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    match (&tls.certificate, &tls.key) {
        (None, None) => Ok(builder.with_no_client_auth()),
        (Some(chain), Some(key)) => {
            let key = PrivateKeyDer::from_pem_slice(&key.read()?)
                .map_err(|_| "sslkey is not an unencrypted private key in PEM format")?;
            Ok(builder.with_client_auth_cert(certificates(chain)?, key)?)
        }
        _ => Err("set both sslcert and sslkey, or neither".into()),
    }
}

fn roots(tls: &Tls) -> Result<RootCertStore, BoxDynError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let named = tls.root.as_ref().map(certificates).transpose()?;
    for certificate in named.unwrap_or_default() {
        roots.add(certificate)?;
    }
    Ok(roots)
}

fn certificates(source: &Pem) -> Result<Vec<CertificateDer<'static>>, BoxDynError> {
    Ok(CertificateDer::pem_slice_iter(&source.read()?).collect::<Result<_, _>>()?)
}

#[derive(Debug)]
enum Check {
    Nothing,
    Chain(RootCertStore),
    ChainAndName(RootCertStore),
}

#[derive(Debug)]
struct Verifier {
    check: Check,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Check::Chain(roots) | Check::ChainAndName(roots) = &self.check {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.algorithms.all;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                algorithms,
            )?;
            if matches!(self.check, Check::ChainAndName(_)) {
                verify_server_name(&parsed, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
