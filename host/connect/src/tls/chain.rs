//! Verifies a certificate against a named authority by OpenSSL's rules, which `psql` and `mysql` apply.
//!
//! rustls follows the web's rules instead. They refuse what the servers' manuals tell users to make:
//! certificates of version 1, and a self-signed authority as the server's own certificate. They also
//! accept an expired root, and an intermediate authority in place of one.

use rustls::CertificateError as Fault;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use x509_parser::oid_registry::{
    OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA, OID_X509_EXT_CERTIFICATE_POLICIES,
};
use x509_parser::prelude::{
    CertificateRevocationList, FromDer as _, ParsedExtension as Extension, X509Certificate,
    X509Extension, X509Name, X509Version,
};

/// The most certificates in a chain.
const MAX_LENGTH: usize = 10;

/// The content of a file of root certificates.
#[derive(Debug)]
pub(super) struct Authority {
    pub(super) certificates: Vec<CertificateDer<'static>>,
    /// Unless there are none, each issuer in a chain needs one.
    pub(super) revocations: Vec<CertificateRevocationListDer<'static>>,
}

impl Authority {
    /// Returns the chain from the server's certificate to its root.
    pub(super) fn verify<'a>(
        &'a self,
        server: &'a CertificateDer<'_>,
        sent: &'a [CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Vec<X509Certificate<'a>>, Fault> {
        let now = now.as_secs().cast_signed();
        let known = self.certificates.iter().chain(sent.iter().take(MAX_LENGTH));
        let mut candidates: Vec<_> = known.filter_map(|der| parse(der).ok()).collect();
        // A renewed authority can be listed beside its expired certificate.
        candidates.sort_by_key(|candidate| check_time(candidate, now).is_err());
        let chain = build(parse(server)?, &candidates)?;
        let root = &chain[chain.len() - 1];
        if !self.certificates.iter().any(|der| **der == *root.as_raw()) {
            return Err(Fault::UnknownIssuer);
        }
        for (position, certificate) in chain.iter().enumerate() {
            check_time(certificate, now)?;
            for extension in certificate.extensions() {
                check_extension(extension, position)?;
            }
            let issuer = chain.get(position + 1);
            if position > 0 && !may_issue(certificate, issuer.is_none()) {
                return Err(Fault::UnknownIssuer);
            }
            self.check_revocation(certificate, issuer.unwrap_or(root), now)?;
        }
        Ok(chain)
    }

    fn check_revocation(
        &self,
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        now: i64,
    ) -> Result<(), Fault> {
        if self.revocations.is_empty() {
            return Ok(());
        }
        let lists = self.revocations.iter();
        let newest = lists
            .filter_map(|der| Some(CertificateRevocationList::from_der(der).ok()?.1))
            .filter(|list| is_same_name(list.issuer(), issuer.subject()))
            .filter(|list| list.verify_signature(issuer.public_key()).is_ok())
            // A critical extension narrows a list, or makes it a supplement to another.
            .filter(|list| !list.extensions().iter().any(|extension| extension.critical))
            .filter(|list| list.last_update().timestamp() <= now)
            .max_by_key(|list| list.last_update().timestamp())
            .ok_or(Fault::UnknownRevocationStatus)?;
        if newest
            .next_update()
            .is_some_and(|end| end.timestamp() < now)
        {
            return Err(Fault::ExpiredRevocationList);
        }
        let mut revoked = newest.iter_revoked_certificates();
        if revoked.any(|entry| *entry.serial() == certificate.serial) {
            return Err(Fault::Revoked);
        }
        Ok(())
    }
}

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Fault> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|_| Fault::BadEncoding)?;
    Ok(certificate)
}

/// Whether an authority of the chain is limited to certain names, which [`Authority::verify`] leaves
/// to its caller.
pub(super) fn constrains_names(chain: &[X509Certificate<'_>]) -> bool {
    let mut all = chain.iter().flat_map(extensions);
    all.any(|extension| matches!(extension, Extension::NameConstraints(_)))
}

/// Follows the signatures up to a self-signed certificate.
fn build<'a>(
    server: X509Certificate<'a>,
    candidates: &[X509Certificate<'a>],
) -> Result<Vec<X509Certificate<'a>>, Fault> {
    let mut chain = vec![server];
    while chain.len() <= MAX_LENGTH {
        let last = &chain[chain.len() - 1];
        if is_self_signed(last) {
            return Ok(chain);
        }
        let mut named = candidates
            .iter()
            .filter(|candidate| is_same_name(candidate.subject(), last.issuer()))
            .peekable();
        named.peek().ok_or(Fault::UnknownIssuer)?;
        let issuer = named.find(|candidate| is_signed_by(last, candidate));
        chain.push(issuer.ok_or(Fault::BadSignature)?.clone());
    }
    Err(Fault::UnknownIssuer)
}

fn is_signed_by(certificate: &X509Certificate<'_>, issuer: &X509Certificate<'_>) -> bool {
    let algorithm = &certificate.signature_algorithm.algorithm;
    let is_forgeable = [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(algorithm);
    !is_forgeable
        && certificate
            .verify_signature(Some(issuer.public_key()))
            .is_ok()
}

/// Goes by names and key identifiers. A root is trusted for being in the file, not for its signature.
fn is_self_signed(certificate: &X509Certificate<'_>) -> bool {
    let (mut own_key, mut issuer_key) = (None, None);
    for extension in extensions(certificate) {
        match extension {
            Extension::SubjectKeyIdentifier(key) => own_key = Some(key),
            Extension::AuthorityKeyIdentifier(key) => issuer_key = key.key_identifier.as_ref(),
            _ => {}
        }
    }
    is_same_name(certificate.subject(), certificate.issuer())
        && own_key
            .zip(issuer_key)
            .is_none_or(|(own, issuer)| own == issuer)
}

/// Only selects the candidates, whose signatures decide.
fn is_same_name(one: &X509Name<'_>, other: &X509Name<'_>) -> bool {
    one.as_raw() == other.as_raw() || one.to_string().eq_ignore_ascii_case(&other.to_string())
}

fn check_time(certificate: &X509Certificate<'_>, now: i64) -> Result<(), Fault> {
    let validity = certificate.validity();
    if now < validity.not_before.timestamp() {
        Err(Fault::NotValidYet)
    } else if now > validity.not_after.timestamp() {
        Err(Fault::Expired)
    } else {
        Ok(())
    }
}

/// The server's own certificate is at position 0.
fn check_extension(extension: &X509Extension<'_>, position: usize) -> Result<(), Fault> {
    let is_suitable = match extension.parsed_extension() {
        Extension::ExtendedKeyUsage(usage) => usage.server_auth,
        Extension::KeyUsage(usage) if position > 0 => usage.key_cert_sign(),
        Extension::KeyUsage(usage) => {
            usage.digital_signature() || usage.key_encipherment() || usage.key_agreement()
        }
        Extension::NSCertType(kind) => position > 0 || kind.ssl_server(),
        Extension::BasicConstraints(constraints) => constraints
            .path_len_constraint
            .is_none_or(|authorities_below| position <= authorities_below as usize + 1),
        Extension::SubjectAlternativeName(_) | Extension::NameConstraints(_) => true,
        // Without a policy to look for, OpenSSL evaluates none.
        _ if extension.oid == OID_X509_EXT_CERTIFICATE_POLICIES => true,
        Extension::PolicyConstraints(_)
        | Extension::PolicyMappings(_)
        | Extension::InhibitAnyPolicy(_) => true,
        Extension::ParseError { .. } => return Err(Fault::BadEncoding),
        _ if extension.critical => return Err(Fault::UnhandledCriticalExtension),
        _ => true,
    };
    if !is_suitable {
        return Err(Fault::InvalidPurpose);
    }
    Ok(())
}

/// Only a root may lack the extension that says so.
fn may_issue(certificate: &X509Certificate<'_>, is_root: bool) -> bool {
    match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        Ok(None) if is_root => {
            certificate.version() == X509Version::V1
                || matches!(certificate.key_usage(), Ok(Some(_)))
        }
        _ => false,
    }
}

fn extensions<'a, 'der>(
    certificate: &'a X509Certificate<'der>,
) -> impl Iterator<Item = &'a Extension<'der>> {
    certificate
        .iter_extensions()
        .map(X509Extension::parsed_extension)
}
