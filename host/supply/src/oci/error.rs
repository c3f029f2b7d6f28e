//! Maps OCI client errors to [`SupplyError`].

use std::error::Error;
use std::fmt::Write as _;
use std::io;

use aedile_tls::CertificateFault as Fault;
use oci_client::errors::{DigestError, OciDistributionError, OciErrorCode};
use rustls::InvalidMessage;

use super::OciReference;
use crate::SupplyError;

/// Maximum number of characters quoted from a registry's message.
const MAX_MESSAGE_CHARS: usize = 300;

pub(super) fn classify(error: &OciDistributionError, reference: &OciReference) -> SupplyError {
    use OciDistributionError as E;
    match error {
        E::UnauthorizedError { .. } => denied(reference, "not authorized"),
        E::AuthenticationFailure(message) => denied(reference, message),
        E::RegistryError { envelope, .. } => {
            let messages: Vec<_> = envelope
                .errors
                .iter()
                .map(|error| format!("{:?} {}", error.code, error.message))
                .collect();
            let message = messages.join("; ");
            match envelope.errors.first().map(|error| &error.code) {
                Some(OciErrorCode::Unauthorized | OciErrorCode::Denied) => {
                    denied(reference, &message)
                }
                Some(
                    OciErrorCode::ManifestUnknown
                    | OciErrorCode::NameUnknown
                    | OciErrorCode::BlobUnknown
                    | OciErrorCode::NotFound,
                ) => not_found(reference, &message),
                Some(OciErrorCode::Toomanyrequests) => transient(reference, &message),
                _ => bad_response(reference, &message),
            }
        }
        E::ServerError { code, message, .. } => {
            let message = format!("HTTP {code} {message}");
            match code {
                401 | 403 => denied(reference, &message),
                404 => not_found(reference, &message),
                429 | 500..=599 => transient(reference, &message),
                _ => bad_response(reference, &message),
            }
        }
        E::DigestError(DigestError::VerificationError { expected, actual }) => {
            SupplyError::WrongDigest {
                place: format!("the content of {reference}"),
                found: sanitize(actual),
                expected: sanitize(expected),
            }
        }
        E::RequestError(error) => {
            let message = chain(error);
            match error.status().map(|status| status.as_u16()) {
                Some(401 | 403) => denied(reference, &message),
                Some(404) => not_found(reference, &message),
                Some(400..=499) => bad_response(reference, &message),
                _ => match tls_cause(error).and_then(tls_advice) {
                    Some(advice) => unavailable(reference, &message, advice),
                    None => transient(reference, &message),
                },
            }
        }
        other => bad_response(reference, &chain(other)),
    }
}

/// Finds the TLS error among the causes of `error`.
fn tls_cause<'a>(mut error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    loop {
        if let Some(tls) = error.downcast_ref() {
            return Some(tls);
        }
        // `io::Error::source` skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
}

/// The cause and remedy of a TLS failure that a retry cannot fix.
fn tls_advice(error: &rustls::Error) -> Option<&'static str> {
    // The first byte of an HTTP response is not a TLS record type.
    if *error == rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) {
        return Some(
            "the server did not respond with TLS: if the registry uses plain HTTP, pass --plain-http",
        );
    }
    Some(match Fault::in_text(&error.to_string())? {
        Fault::UnknownIssuer => {
            "the certificate is signed by an unknown CA: add the CA certificate to the system \
             trust store or, on Linux, to the file named by SSL_CERT_FILE"
        }
        Fault::WrongName => {
            "the certificate is for a different host: use a host name that it lists, or reissue it"
        }
        Fault::Expired | Fault::NotYetValid => {
            "the certificate has expired or is not yet valid: renew it, or correct this machine's \
             clock"
        }
        _ => {
            "the certificate is invalid: give the registry a server certificate (not a CA \
             certificate) issued by a CA that this machine trusts"
        }
    })
}

/// A failure that a retry may fix.
pub(super) fn transient(reference: &OciReference, message: &str) -> SupplyError {
    unavailable(reference, message, "try again later")
}

fn unavailable(reference: &OciReference, message: &str, advice: &str) -> SupplyError {
    SupplyError::Unavailable {
        registry: reference.registry().to_owned(),
        reason: format!("{}; {advice}", sanitize(message)),
    }
}

fn bad_response(reference: &OciReference, message: &str) -> SupplyError {
    SupplyError::BadAnswer {
        registry: reference.registry().to_owned(),
        reason: sanitize(message),
    }
}

fn denied(reference: &OciReference, message: &str) -> SupplyError {
    SupplyError::Denied {
        registry: reference.registry().to_owned(),
        repository: reference.repository().to_owned(),
        reason: sanitize(message),
    }
}

fn not_found(reference: &OciReference, message: &str) -> SupplyError {
    SupplyError::NotFound {
        reference: reference.to_string(),
        reason: sanitize(message),
    }
}

/// Formats an error with its causes.
fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            let _ = write!(text, ": {cause_text}");
        }
        next = cause.source();
    }
    text
}

/// Truncates untrusted text and replaces its control characters with spaces.
fn sanitize(text: &str) -> String {
    let mut shown: String = text
        .trim()
        .chars()
        .take(MAX_MESSAGE_CHARS)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    if shown.len() < text.trim().len() {
        shown.push('…');
    }
    shown
}

#[cfg(test)]
mod tests {
    use rustls::CertificateError;

    use super::*;

    /// Wraps the error twice, as the HTTPS connector does.
    fn advice(error: impl Error + Send + Sync + 'static) -> Option<&'static str> {
        tls_cause(&io::Error::other(io::Error::other(error))).and_then(tls_advice)
    }

    #[test]
    fn each_certificate_problem_has_a_remedy() {
        for (problem, remedy) in [
            (CertificateError::UnknownIssuer, "SSL_CERT_FILE"),
            (CertificateError::NotValidForName, "host name"),
            (CertificateError::Expired, "renew"),
            (CertificateError::NotValidYet, "clock"),
            (CertificateError::BadSignature, "server certificate"),
        ] {
            let advice = advice(rustls::Error::InvalidCertificate(problem)).expect(remedy);
            assert!(advice.contains(remedy), "{advice}");
        }
    }

    #[test]
    fn transient_failures_get_no_tls_advice() {
        assert_eq!(
            advice(io::Error::from(io::ErrorKind::ConnectionReset)),
            None
        );
        assert_eq!(advice(rustls::Error::DecryptError), None);
    }
}
