//! The channel binding `tls-server-end-point` of RFC 5929.

use rustls::pki_types::CertificateDer;
use sha2::{Digest as _, Sha256, Sha384, Sha512};
use x509_parser::oid_registry as oid;
use x509_parser::signature_algorithm::SignatureAlgorithm;

use super::chain;

/// The certificate's hash, by the function with which it is signed. `None` if there is no such function.
pub(crate) fn end_point(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let signature = chain::parse(certificate).ok()?.signature_algorithm;
    let algorithm = match SignatureAlgorithm::try_from(&signature) {
        Ok(SignatureAlgorithm::RSASSA_PSS(parameters)) => {
            parameters.hash_algorithm_oid().to_owned()
        }
        _ => signature.algorithm.to_owned(),
    };
    // SHA-256 also replaces the weaker functions.
    let sha256 = [
        oid::OID_PKCS1_MD5WITHRSAENC,
        oid::OID_PKCS1_SHA1WITHRSA,
        oid::OID_PKCS1_SHA256WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA256,
        oid::OID_NIST_HASH_SHA256,
    ];
    let sha384 = [
        oid::OID_PKCS1_SHA384WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA384,
        oid::OID_NIST_HASH_SHA384,
    ];
    let sha512 = [
        oid::OID_PKCS1_SHA512WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA512,
        oid::OID_NIST_HASH_SHA512,
    ];
    if sha256.contains(&algorithm) {
        Some(Sha256::digest(certificate).to_vec())
    } else if sha384.contains(&algorithm) {
        Some(Sha384::digest(certificate).to_vec())
    } else if sha512.contains(&algorithm) {
        Some(Sha512::digest(certificate).to_vec())
    } else {
        None
    }
}
