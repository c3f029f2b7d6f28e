//! What to do about a failed TLS handshake or login.

use std::fmt::Display;

use aedile_tls::CertificateFault as Fault;

const TRUST_THE_ISSUER: &str = "set sslrootcert (MySQL: ssl-ca) to the PEM file of the authority \
    that signed the server's certificate, and have the server send any intermediate certificates";

fn certificate_remedy(fault: Fault) -> &'static str {
    match fault {
        Fault::OldVersion => {
            "X.509 version 1 certificates are not supported, even unverified. Reissue the server's \
             or the client's as version 3, by giving `openssl x509 -req` an -extfile that contains \
             subjectAltName=DNS:HOST"
        }
        Fault::CaAsServer => {
            "the server uses a CA certificate as its own. Reissue it with \
             basicConstraints=CA:FALSE and a subjectAltName"
        }
        Fault::UnknownIssuer => TRUST_THE_ISSUER,
        Fault::BadSignature => {
            "check that sslrootcert (MySQL: ssl-ca) has the authority that signed the server's \
             certificate. Reissue one that uses SHA-1, P-521 or an RSA key below 2048 bits"
        }
        Fault::WrongName => {
            "connect by a name in the certificate's subjectAltName, or reissue it with this one; \
             its common name does not count"
        }
        Fault::Expired => "renew the server's certificate, or correct this machine's clock",
        Fault::NotYetValid => "correct this machine's clock, or reissue the server's certificate",
        _ => {
            "reissue the server's certificate with a subjectAltName, extendedKeyUsage=serverAuth \
             and no unusual critical extension"
        }
    }
}

/// Parts of other errors' text, and their remedy. The first match applies.
const REMEDIES: &[(&[&str], &str)] = &[
    (&["no root trust anchors"], TRUST_THE_ISSUER),
    (
        &[
            "alert: UnknownCA",
            "alert: Certificate",
            "alert: BadCertificate",
            "alert: UnsupportedCertificate",
            "alert: DecryptError",
        ],
        "set sslcert and sslkey to a current client certificate from an authority that the \
         server trusts",
    ),
    (
        &[
            "KeyMismatch",
            "no keys found",
            "key and certs must be given",
        ],
        "set sslcert to the client's certificate and sslkey to its unencrypted key, both as PEM",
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
        &["RSA auth backend disabled"],
        "this login needs TLS or a socket: enable TLS on the server, and do not set \
         ssl-mode=DISABLED",
    ),
    (
        &["Failed to saslprep", "malformed SCRAM message"],
        "the metadata, and a URL with several hosts, need a user without a comma, and a password \
         without emoji or control characters",
    ),
    (
        &["server does not support TLS"],
        "enable TLS on the server, which the URL's sslmode requires",
    ),
    (
        &["No such file or directory", "Permission denied (os"],
        "check that this user can open each certificate, key or socket that the URL names",
    ),
];

/// The driver goes on to quote a character of the password.
const UNUSABLE_PASSWORD: &str = "Failed to saslprep password";

/// The text of a connection's error, followed by its remedy if one is known.
pub fn with_remedy(error: impl Display) -> String {
    let mut text = error.to_string();
    if let Some(start) = text.find(UNUSABLE_PASSWORD) {
        text.truncate(start + UNUSABLE_PASSWORD.len());
    }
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
