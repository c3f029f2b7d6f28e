//! What to do about an HTTPS server's certificate that was refused.

use aedile_tls::CertificateFault as Fault;

/// Adds a remedy to the text of a connection's error, if it is about the server's certificate.
/// `roots` is the setting that names a file of trusted certificates for that server.
pub fn with_certificate_remedy(error: String, roots: &str) -> String {
    let Some(fault) = Fault::in_text(&error) else {
        return error;
    };
    let trust = format!("add its issuer's certificate to the file that {roots} names");
    let remedy = match fault {
        Fault::CaAsServer => &format!(
            "the server uses a CA certificate as its own, as a self-signed one is by default. \
             Reissue it with basicConstraints=CA:FALSE and a subjectAltName, and {trust}"
        ),
        Fault::UnknownIssuer => {
            &format!("have the server send any intermediate certificates, or {trust}")
        }
        Fault::WrongName => {
            "use a host name from the certificate's subjectAltName, or reissue it with this one"
        }
        Fault::Expired | Fault::NotYetValid => {
            "renew the server's certificate, or correct this machine's clock"
        }
        _ => {
            "reissue the server's certificate as X.509 version 3, with a subjectAltName and \
             extendedKeyUsage=serverAuth"
        }
    };
    format!("{error}; {remedy}")
}

#[cfg(test)]
mod tests {
    use super::with_certificate_remedy;

    #[test]
    fn only_a_refused_certificate_gets_a_remedy_for_its_cause() {
        for (cause, remedy) in [
            ("Other(OtherError(CaUsedAsEndEntity))", "CA:FALSE"),
            ("UnknownIssuer", "ROOTS"),
            ("certificate not valid for name \"a\"", "host name"),
            ("certificate expired: verification time 2", "clock"),
            ("Other(OtherError(UnsupportedCertVersion))", "version 3"),
        ] {
            let error = format!("cannot connect: invalid peer certificate: {cause}");
            let text = with_certificate_remedy(error.clone(), "ROOTS");
            let added = text.strip_prefix(&error);
            assert!(added.is_some_and(|added| added.contains(remedy)), "{text}");
        }
        let other = "the token has expired";
        assert_eq!(with_certificate_remedy(other.to_owned(), "ROOTS"), other);
    }
}
