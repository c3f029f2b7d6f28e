//! What to do about an HTTPS server's certificate that was refused.

/// Adds a remedy to the text of a connection's error, if it is about the server's certificate.
/// `roots` is the setting that names a file of trusted certificates for that server.
///
/// The TLS library has no public variant for several of these causes, so they are found by text.
pub fn with_certificate_remedy(error: String, roots: &str) -> String {
    let Some((_, cause)) = error.split_once("invalid peer certificate") else {
        return error;
    };
    let is_any = |texts: &[&str]| texts.iter().any(|text| cause.contains(text));
    let trust = format!("add its issuer's certificate to the file that {roots} names");
    let remedy = if is_any(&["CaUsedAsEndEntity"]) {
        &format!(
            "the server uses a CA certificate as its own, as a self-signed one is by default. \
             Reissue it with basicConstraints=CA:FALSE and a subjectAltName, and {trust}"
        )
    } else if is_any(&["UnknownIssuer"]) {
        &format!("have the server send any intermediate certificates, or {trust}")
    } else if is_any(&["not valid for name", "NotValidForName"]) {
        "use a host name from the certificate's subjectAltName, or reissue it with this one"
    } else if is_any(&["expired", "Expired", "not valid yet", "NotValidYet"]) {
        "renew the server's certificate, or correct this machine's clock"
    } else {
        "reissue the server's certificate as X.509 version 3, with a subjectAltName and \
         extendedKeyUsage=serverAuth"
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
