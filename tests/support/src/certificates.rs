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
        let certificates = Self(TempDir::new().expect("a directory"));
        certificates.issue("ca", "authority", "ca", "basicConstraints=critical,CA:TRUE");
        certificates.issue(
            "server",
            "localhost",
            "ca",
            "subjectAltName=DNS:localhost,IP:127.0.0.1",
        );
        certificates
    }

    /// Makes `NAME.key` and `NAME.crt`, which signs itself if its name is the issuer's. `extensions` has
    /// spaces between them. Without any, OpenSSL before 3.2 makes version 1.
    ///
    /// # Panics
    /// `openssl` fails.
    pub fn issue(&self, name: &str, common_name: &str, issuer: &str, extensions: &str) {
        self.issue_with(name, common_name, issuer, extensions, "-days 2");
    }

    /// Like [`Self::issue`], with the validity and other flags of `openssl x509`.
    ///
    /// # Panics
    /// `openssl` fails.
    pub fn issue_with(
        &self,
        name: &str,
        common_name: &str,
        issuer: &str,
        extensions: &str,
        flags: &str,
    ) {
        self.openssl(&format!(
            "req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={common_name} \
             -keyout {name}.key -out request"
        ));
        std::fs::write(self.path("extensions"), extensions.replace(' ', "\n")).expect("a file");
        let extensions = if extensions.is_empty() {
            ""
        } else {
            "-extfile extensions"
        };
        let signer = if issuer == name {
            format!("-signkey {name}.key")
        } else {
            format!("-CA {issuer}.crt -CAkey {issuer}.key -CAcreateserial")
        };
        self.openssl(&format!(
            "x509 -req -in request -out {name}.crt {signer} {extensions} {flags}"
        ));
    }

    /// Makes `NAME.crl`, in which the authority `ca` revokes these certificates.
    ///
    /// # Panics
    /// `openssl` fails.
    pub fn revoke(&self, name: &str, certificates: &[&str]) {
        let settings = "[ca]\ndefault_ca = own\n[own]\ndatabase = index\ndefault_md = sha256\n";
        std::fs::write(self.path("ca.cnf"), settings).expect("a file");
        std::fs::write(self.path("index"), "").expect("a file");
        let authority = "ca -config ca.cnf -cert ca.crt -keyfile ca.key";
        for certificate in certificates {
            self.openssl(&format!("{authority} -revoke {certificate}.crt"));
        }
        self.openssl(&format!("{authority} -gencrl -crldays 2 -out {name}.crl"));
    }

    /// Writes these certificates into one file, and returns its path.
    ///
    /// # Panics
    /// One of them is missing.
    pub fn bundle(&self, file: &str, names: &[&str]) -> String {
        let read =
            |name: &&str| std::fs::read(self.path(&format!("{name}.crt"))).expect("a certificate");
        let text: Vec<u8> = names.iter().flat_map(read).collect();
        std::fs::write(self.path(file), text).expect("a file");
        self.path(file)
    }

    fn openssl(&self, arguments: &str) {
        let output = Command::new("openssl")
            .args(arguments.split_whitespace())
            .current_dir(&self.0)
            .output()
            .expect("openssl is needed: run `.ci/setup gate`");
        assert!(output.status.success(), "{output:?}");
    }

    /// The path of a file such as `ca.crt`, `server.crt` or `server.key`.
    pub fn path(&self, file: &str) -> String {
        self.0.path().join(file).display().to_string()
    }
}
