//! A temporary certificate authority, made with `openssl`.

use std::process::Command;

use tempfile::TempDir;

/// An authority, and a server certificate that it signed for `localhost` and 127.0.0.1.
#[derive(Debug)]
pub struct Certificates(TempDir);

impl Certificates {
    /// Generates the authority and the server certificate.
    ///
    /// # Panics
    /// `openssl` is missing or fails.
    pub fn generate() -> Self {
        const REQUEST: &str =
            "req -x509 -nodes -days 2 -newkey ec -pkeyopt ec_paramgen_curve:P-256";
        let directory = TempDir::new().expect("a directory");
        for arguments in [
            "-subj /CN=authority -keyout ca.key -out ca.crt",
            "-subj /CN=localhost -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost,IP:127.0.0.1",
        ] {
            let output = Command::new("openssl")
                .args(REQUEST.split(' ').chain(arguments.split(' ')))
                .current_dir(&directory)
                .output()
                .expect("openssl is needed: run `.ci/setup gate`");
            assert!(output.status.success(), "{output:?}");
        }
        Self(directory)
    }

    /// Replaces the server's certificate with a self-signed one of X.509 version 1.
    ///
    /// # Panics
    /// `openssl` fails.
    pub fn downgrade_to_version_1(&self) {
        const REQUEST: &str =
            "req -new -config /dev/null -subj /CN=localhost -key server.key -out server.crt";
        // OpenSSL 3.2 has added the first flag, and changed the second.
        let is_made = ["-x509v1", "-x509"].iter().any(|flag| {
            let mut openssl = Command::new("openssl");
            openssl
                .args(REQUEST.split(' '))
                .arg(flag)
                .current_dir(&self.0);
            openssl.output().is_ok_and(|output| output.status.success())
        });
        assert!(is_made, "openssl made no certificate");
    }

    /// The path of `ca.crt`, `server.crt` or `server.key`.
    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }
}
