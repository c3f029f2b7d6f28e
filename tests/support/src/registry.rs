//! A real OCI registry on loopback: Debian's `docker-registry`, with its blobs in a temporary
//! directory.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::port::Port;

/// The only user of a registry that requires authentication.
pub const USER: &str = "anna";
/// The user's password.
pub const PASSWORD: &str = "open sesame";
/// The password hash for the registry's `htpasswd` file.
const PASSWORD_HASH: &str = "$2b$05$wja.G0F83OMEgSs6zFptoOOkrh5O7eilbpHXBgyHDNRGBTF4fAwmO";

/// The environment variable that overrides the registry executable on `PATH`.
const VARIABLE: &str = "AEDILE_TEST_REGISTRY";

/// A registry that runs until it is dropped.
#[derive(Debug)]
pub struct Registry {
    process: Child,
    address: String,
    directory: TempDir,
    /// Keeps the address unreachable after [`Registry::stop`].
    _port: Port,
}

impl Registry {
    /// Starts a registry without authentication.
    ///
    /// # Panics
    /// If the program is not installed or does not start.
    #[must_use]
    pub fn start() -> Self {
        Self::with("")
    }

    /// Starts a registry that requires [`USER`] and [`PASSWORD`].
    ///
    /// # Panics
    /// As [`Registry::start`].
    #[must_use]
    pub fn start_with_users() -> Self {
        Self::with("auth:\n  htpasswd:\n    realm: tests\n    path: {dir}/users\n")
    }

    /// Starts a registry that serves TLS with the given PEM files.
    ///
    /// # Panics
    /// As [`Registry::start`].
    #[must_use]
    pub fn start_with_tls(certificate: &str, key: &str) -> Self {
        Self::with(&format!(
            "  tls:\n    certificate: {certificate}\n    key: {key}\n"
        ))
    }

    /// `more` is appended to the configuration, which ends in the `http` section.
    fn with(more: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let dir = directory.path().display().to_string();
        let port = Port::reserve().expect("a port is free");
        let address = port.address().to_string();
        let config = format!(
            "version: 0.1\nlog:\n  level: info\nstorage:\n  filesystem:\n    rootdirectory: {dir}/data\n\
             http:\n  addr: {address}\n  secret: tests\n{}",
            more.replace("{dir}", &dir)
        );
        let path = directory.path().join("config.yml");
        fs::write(&path, config).expect("written");
        let users = format!("{USER}:{PASSWORD_HASH}\n");
        fs::write(directory.path().join("users"), users).expect("written");
        let mut process = Command::new(program())
            .arg("serve")
            .arg(&path)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the registry can be started");
        let mut lines = BufReader::new(process.stderr.take().expect("piped"));
        let mut log = String::new();
        while !log.contains("listening on ") {
            let read = lines.read_line(&mut log).expect("its log is UTF-8");
            assert!(read > 0, "the registry ended: {log}");
        }
        // Drain the output, because a full pipe would block the registry.
        std::thread::spawn(move || std::io::copy(&mut lines, &mut std::io::sink()));
        Self {
            process,
            address,
            directory,
            _port: port,
        }
    }

    /// The registry's host and port.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Builds a reference to this registry: `kv-ttl:1` becomes `oci://127.0.0.1:…/kv-ttl:1`.
    #[must_use]
    pub fn reference(&self, rest: &str) -> String {
        format!("oci://{}/{rest}", self.address)
    }

    /// The path of the blob with the given hex SHA-256, so that a test can modify it while the
    /// registry runs.
    #[must_use]
    pub fn blob(&self, hex: &str) -> PathBuf {
        let root = self.directory.path();
        root.join("data/docker/registry/v2/blobs/sha256")
            .join(&hex[..2])
            .join(hex)
            .join("data")
    }

    /// Stops the registry, making its address unreachable.
    pub fn stop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.stop();
    }
}

fn program() -> PathBuf {
    if let Some(path) = std::env::var_os(VARIABLE) {
        return PathBuf::from(path);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .map(|directory| directory.join("docker-registry"))
        .find(|program| Path::is_file(program))
        .unwrap_or_else(|| {
            panic!(
                "docker-registry is not on the path: install it (apt-get install docker-registry), \
                 or name a program that takes `serve CONFIG` in {VARIABLE}"
            )
        })
}
