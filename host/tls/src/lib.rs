//! What Aedile's TLS clients share. This crate is internal to Aedile, and its API may change in any
//! release.

use rustls::crypto::CryptoProvider;

/// The cryptography of every client.
#[expect(
    deprecated,
    reason = "it lacks post-quantum key exchange, but object_store and x509-parser link ring too"
)]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes [`provider`] the default, unless the process has one. An HTTP client needs that.
pub fn install_provider() {
    let _ = provider().install_default();
}

/// The reason for which rustls refused a certificate. Each client words its own remedy, because each
/// has other settings for its certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateFault {
    /// It is not X.509 version 3.
    OldVersion,
    /// It is a CA certificate, as a self-signed one is by default.
    CaAsServer,
    /// No trusted authority issued it.
    UnknownIssuer,
    /// Its signature is wrong, or uses an unsupported algorithm.
    BadSignature,
    /// It is for another host name.
    WrongName,
    /// Its validity has ended.
    Expired,
    /// Its validity has not begun.
    NotYetValid,
    /// It is revoked, or no current revocation list covers it.
    Revocation,
    /// Any other reason.
    Other,
}

impl CertificateFault {
    /// Finds the fault in an error's text, if the error is about a certificate.
    ///
    /// Some clients keep only the text, and rustls has no public variant for several faults.
    pub fn in_text(error: &str) -> Option<Self> {
        const MARKERS: &[(&str, CertificateFault)] = &[
            ("UnsupportedCertVersion", CertificateFault::OldVersion),
            ("CaUsedAsEndEntity", CertificateFault::CaAsServer),
            ("UnknownIssuer", CertificateFault::UnknownIssuer),
            ("BadSignature", CertificateFault::BadSignature),
            ("UnsupportedSignature", CertificateFault::BadSignature),
            ("not valid for name", CertificateFault::WrongName),
            ("NotValidForName", CertificateFault::WrongName),
            ("Revoked", CertificateFault::Revocation),
            ("Revocation", CertificateFault::Revocation),
            ("certificate expired", CertificateFault::Expired),
            ("Expired", CertificateFault::Expired),
            ("not valid yet", CertificateFault::NotYetValid),
            ("NotValidYet", CertificateFault::NotYetValid),
        ];
        let (_, cause) = error.split_once("invalid peer certificate")?;
        let known = MARKERS.iter().find(|(marker, _)| cause.contains(marker));
        Some(known.map_or(Self::Other, |&(_, fault)| fault))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::CertificateError as E;
    use rustls::pki_types::{ServerName, UnixTime};

    use super::CertificateFault as F;

    #[test]
    fn each_error_of_rustls_is_recognised_by_its_text() {
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let wrong_name = E::NotValidForNameContext {
            expected: ServerName::try_from("a.example").unwrap(),
            presented: Vec::new(),
        };
        let expired = E::ExpiredContext {
            time: at(2),
            not_after: at(1),
        };
        let early = E::NotValidYetContext {
            time: at(1),
            not_before: at(2),
        };
        for (error, fault) in [
            (E::UnknownIssuer, F::UnknownIssuer),
            (E::BadSignature, F::BadSignature),
            (E::NotValidForName, F::WrongName),
            (wrong_name, F::WrongName),
            (E::Expired, F::Expired),
            (expired, F::Expired),
            (E::NotValidYet, F::NotYetValid),
            (early, F::NotYetValid),
            (E::Revoked, F::Revocation),
            (E::ExpiredRevocationList, F::Revocation),
            (E::InvalidPurpose, F::Other),
        ] {
            let text = format!("cannot connect: {}", rustls::Error::from(error));
            assert_eq!(F::in_text(&text), Some(fault), "{text}");
        }
    }

    #[test]
    fn other_errors_have_no_fault() {
        assert_eq!(F::in_text("ExpiredToken: the token has expired"), None);
    }
}
