//! What to do about a failed TLS handshake or login.

use std::fmt::Display;

use aedile_tls::CertificateFault as Fault;

fn certificate_remedy(fault: Fault) -> &'static str {
    match fault {
        Fault::UnknownIssuer | Fault::OldVersion | Fault::CaAsServer => {
            "set sslrootcert (MySQL: ssl-ca) to the PEM file of the root authority that signed the \
             server's certificate, and have the server send any intermediate certificates. Without \
             sslrootcert, ~/.postgresql/root.crt applies"
        }
        Fault::BadSignature => {
            "check that sslrootcert (MySQL: ssl-ca) has the authority that signed the server's \
             certificate. Reissue one that uses SHA-1, P-521 or an RSA key below 2048 bits"
        }
        Fault::WrongName => {
            "connect by a name that the certificate has, or reissue it with this one as its \
             subjectAltName. To check only its private authority, use verify-ca (MySQL: VERIFY_CA)"
        }
        Fault::Revocation => {
            "sslcrl or ~/.postgresql/root.crl needs a current list from each authority, and the \
             server needs a certificate that is not on them"
        }
        Fault::Expired => {
            "renew the server's or its authority's certificate, or correct this machine's clock"
        }
        Fault::NotYetValid => "correct this machine's clock, or reissue the server's certificate",
        Fault::Other => {
            "reissue the server's certificate with a subjectAltName, extendedKeyUsage=serverAuth \
             and no unusual critical extension"
        }
    }
}

/// Parts of other errors' text, and their remedy. The first match applies.
const REMEDIES: &[(&[&str], &str)] = &[
    (
        &[
            "alert: UnknownCA",
            "alert: Certificate",
            "alert: BadCertificate",
            "alert: UnsupportedCertificate",
            "alert: DecryptError",
        ],
        "set sslcert and sslkey to a current client certificate and its key, from an authority that the \
         server trusts",
    ),
    (
        &[
            "alert: HandshakeFailure",
            "alert: ProtocolVersion",
            "peer is incompatible",
        ],
        "enable TLS 1.3 on the server, or TLS 1.2 with ECDHE and AES-GCM; if it requires a client \
         certificate, set sslcert and sslkey",
    ),
    (
        &["server does not support TLS"],
        "enable TLS on the server, which the URL requires",
    ),
    (
        &["No such file or directory", "Permission denied (os"],
        "check that this user can open each certificate, key or socket that the URL names",
    ),
];

/// The text of a connection's error, followed by its remedy if one is known.
pub fn with_remedy(error: impl Display) -> String {
    let text = error.to_string();
    match remedy(&text) {
        Some(remedy) => format!("{text}; {remedy}"),
        None => text,
    }
}

fn remedy(text: &str) -> Option<&'static str> {
    if let Some(fault) = Fault::in_text(text) {
        return Some(certificate_remedy(fault));
    }
    REMEDIES
        .iter()
        .find(|(causes, _)| causes.iter().any(|cause| text.contains(cause)))
        .map(|&(_, remedy)| remedy)
}
