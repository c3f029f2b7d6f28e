//! Wherever a server's own client refuses to log in, so do the metadata's connections and a job's.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use aedile_tests_support::binary;
use aedile_tests_support::certificates::Certificates;
use aedile_tests_support::databases::{Cluster, Kind, Raw};
use serde_json::Value;
use tempfile::TempDir;

use self::Expected::{Accepted, Refused, Stricter};

const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE";
const LOCALHOST: &str = "subjectAltName=DNS:localhost";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    Accepted,
    Refused,
    /// The client logs in without what the URL has asked for.
    Stricter,
}

/// A server with the login `job`, and a user's home directory.
struct Bench {
    kind: Kind,
    server: Cluster,
    certificates: Certificates,
    home: TempDir,
}

impl Bench {
    async fn new(kind: Kind) -> Self {
        let (server, login) = match kind {
            Kind::Postgres => (
                Cluster::start().await,
                "CREATE USER job PASSWORD 'a-password'",
            ),
            _ => (
                Cluster::mariadb().await,
                "CREATE USER job IDENTIFIED BY 'a-password'; GRANT ALL ON app.* TO job",
            ),
        };
        let bench = Self {
            kind,
            server: server.unwrap(),
            certificates: Certificates::generate(),
            home: TempDir::new().unwrap(),
        };
        bench.administer("CREATE DATABASE app").await;
        bench.administer(login).await;
        bench
            .certificates
            .issue("other", "other", "other", AUTHORITY);
        bench.certificates.issue("client", "job", "ca", "");
        bench
    }

    async fn administer(&self, statement: &str) {
        let mut raw = Raw::connect(&self.server.url_without_tls()).await.unwrap();
        raw.run(statement).await.unwrap();
    }

    async fn present(&mut self, chain: &[&str]) {
        self.server
            .present(&self.certificates, chain)
            .await
            .unwrap();
    }

    /// `settings` has the URL's parameters, and then variables after spaces. `@` is the certificates' folder.
    #[track_caller]
    fn assert(&self, settings: &str, expected: Expected) {
        let settings = settings.replace('@', &self.certificates.path(""));
        let mut words = settings.split(' ');
        let parameters = words.next().unwrap();
        let mut variables: Vec<_> = words.map(|word| word.split_once('=').unwrap()).collect();
        variables.extend([
            ("HOME", self.home.path().to_str().unwrap()),
            ("SSL_CERT_DIR", ""),
        ]);
        let scheme = if self.kind == Kind::Postgres {
            "postgres"
        } else {
            "mysql"
        };
        let url = format!(
            "{scheme}://job:a-password@localhost:{}/app?{parameters}",
            self.server.port()
        );

        let client = self
            .client(&url, parameters)
            .envs(variables.clone())
            .output()
            .unwrap();
        assert_eq!(
            client.status.success(),
            expected != Refused,
            "{settings}: {client:?}"
        );
        // The store and the missing tables fail other parts of the check.
        for (variable, topic) in [
            ("AEDILE_META_URL", "database"),
            ("AEDILE_DATABASES_APP_URL", "sql"),
        ] {
            let output = binary::run_with(
                &["check", "--json"],
                &[&variables[..], &[(variable, &url)]].concat(),
            );
            let report: Value = serde_json::from_slice(&output.stdout).unwrap();
            let mut items = report["items"].as_array().unwrap().iter();
            let has_logged_in = items.any(|item| item["what"] == topic && item["state"] == "ok");
            assert_eq!(
                has_logged_in,
                expected == Accepted,
                "{topic}, {settings}: {report:#}"
            );
        }
    }

    fn client(&self, url: &str, parameters: &str) -> Command {
        if self.kind == Kind::Postgres {
            let mut psql = Command::new("psql");
            psql.args(["-Xwc", "SELECT", url]);
            return psql;
        }
        let flags = parameters
            .split('&')
            .filter_map(|parameter| match parameter {
                "" => None,
                "ssl-mode=VERIFY_IDENTITY" => Some("--ssl-verify-server-cert".to_owned()),
                "ssl-mode=DISABLED" => Some("--skip-ssl".to_owned()),
                "ssl-mode=REQUIRED" | "ssl-mode=VERIFY_CA" => Some("--ssl".to_owned()),
                file => Some(format!("--{file}")),
            });
        let mut mariadb = Command::new("mariadb");
        mariadb
            .args([
                "--no-defaults",
                "--protocol=tcp",
                "-hlocalhost",
                "-ujob",
                "-pa-password",
                "-eDO 0",
            ])
            .arg(format!("-P{}", self.server.port()))
            .args(flags);
        mariadb
    }

    fn install(&self, source: &str, name: &str) {
        let folder = self.home.path().join(".postgresql");
        fs::create_dir_all(&folder).unwrap();
        fs::copy(self.certificates.path(source), folder.join(name)).unwrap();
    }
}

#[tokio::test]
async fn psql_and_aedile_accept_the_same_certificates() {
    let mut bench = Bench::new(Kind::Postgres).await;
    bench.server.require_passwords().await.unwrap();
    let constrained = format!("{AUTHORITY} nameConstraints=critical,permitted;DNS:example.test");
    for (name, common_name, issuer, extensions) in [
        ("old", "localhost", "ca", ""),
        ("old-root", "localhost", "old-root", ""),
        ("under-old-root", "db", "old-root", LOCALHOST),
        ("own-authority", "LOCALHOST", "own-authority", AUTHORITY),
        ("misnamed", "db", "ca", ""),
        ("overruled", "localhost", "ca", "subjectAltName=DNS:db"),
        ("wildcard", "db", "ca", "subjectAltName=DNS:*.localhost"),
        (
            "middle",
            "middle",
            "ca",
            "basicConstraints=critical,CA:TRUE,pathlen:0",
        ),
        ("under-middle", "localhost", "middle", ""),
        ("too-deep", "too-deep", "middle", AUTHORITY),
        ("under-too-deep", "localhost", "too-deep", ""),
        (
            "no-authority",
            "no-authority",
            "ca",
            "basicConstraints=CA:FALSE",
        ),
        ("under-no-authority", "localhost", "no-authority", ""),
        ("under-old", "db", "old", LOCALHOST),
        ("impostor", "authority", "impostor", AUTHORITY),
        ("under-impostor", "localhost", "impostor", ""),
        (
            "for-clients",
            "localhost",
            "ca",
            "extendedKeyUsage=clientAuth",
        ),
        ("unusual", "localhost", "ca", "1.2.3.4=critical,ASN1:NULL"),
        ("constrained", "constrained", "ca", &constrained),
        ("under-constrained", "db", "constrained", LOCALHOST),
    ] {
        bench
            .certificates
            .issue(name, common_name, issuer, extensions);
    }
    let certificates = &bench.certificates;
    certificates.issue_with("expired", "localhost", "ca", LOCALHOST, "-days -1");
    certificates.issue_with(
        "expired-root",
        "root",
        "expired-root",
        AUTHORITY,
        "-days -1",
    );
    certificates.issue("under-expired-root", "localhost", "expired-root", LOCALHOST);
    certificates.issue_with("sha384", "localhost", "ca", LOCALHOST, "-days 2 -sha384");

    // The server's chain, the file of roots, and the verdicts on the issuer and on the host too.
    for (chain, roots, issuer, host) in [
        ("server", "other ca", Accepted, Accepted),
        ("sha384", "ca", Accepted, Accepted),
        ("old", "ca", Accepted, Accepted),
        ("old-root", "old-root", Accepted, Accepted),
        ("under-old-root", "old-root", Accepted, Accepted),
        ("own-authority", "own-authority", Accepted, Accepted),
        ("under-middle middle", "ca", Accepted, Accepted),
        ("under-middle", "middle ca", Accepted, Accepted),
        ("misnamed", "ca", Accepted, Refused),
        ("overruled", "ca", Accepted, Refused),
        ("wildcard", "ca", Accepted, Refused),
        ("server ca", "other", Refused, Refused),
        ("server", "server", Refused, Refused),
        ("own-authority", "ca", Refused, Refused),
        ("under-middle middle", "middle", Refused, Refused),
        ("under-too-deep too-deep middle", "ca", Refused, Refused),
        ("under-no-authority no-authority", "ca", Refused, Refused),
        ("under-old old", "ca", Refused, Refused),
        ("under-impostor impostor", "ca", Refused, Refused),
        ("for-clients", "ca", Refused, Refused),
        ("unusual", "ca", Refused, Refused),
        ("under-constrained constrained", "ca", Refused, Refused),
        ("expired", "ca", Refused, Refused),
        ("under-expired-root", "expired-root", Refused, Refused),
    ] {
        println!("{chain} under {roots}");
        bench.present(&Vec::from_iter(chain.split(' '))).await;
        bench
            .certificates
            .bundle("roots", &Vec::from_iter(roots.split(' ')));
        bench.assert(
            "sslmode=verify-ca&sslrootcert=@roots&channel_binding=require",
            issuer,
        );
        bench.assert("sslmode=verify-full&sslrootcert=@roots", host);
    }
}

#[tokio::test]
async fn psql_and_aedile_honour_the_same_settings() {
    let mut bench = Bench::new(Kind::Postgres).await;
    bench.server.require_passwords().await.unwrap();
    for (settings, expected) in [
        ("", Accepted),
        ("sslrootcert=@other.crt", Accepted),
        ("sslmode=require", Refused),
        ("ssl=true", Refused),
        ("requiressl=1", Refused),
        ("tls=true", Refused),
        ("sslMode=require", Refused),
        ("channel_binding=require", Refused),
        ("gssencmode=require", Refused),
        ("service=missing", Refused),
        (" PGREQUIRESSL=1", Refused),
        (" PGSSLMODE=require", Refused),
        (" PGSSLMODE=verify_full", Refused),
        (" PGCHANNELBINDING=require", Refused),
        ("sslmode=disable PGSSLMODE=require", Accepted),
    ] {
        bench.assert(settings, expected);
    }

    bench.present(&["server"]).await;
    bench
        .server
        .admit("hostssl all all 127.0.0.1/32 password")
        .await
        .unwrap();
    bench.certificates.revoke("current", &["client"]);
    bench.certificates.revoke("revoking", &["server"]);
    for (settings, expected) in [
        ("sslmode=allow", Accepted),
        ("sslmode=require&sslrootcert=@ca.crt", Accepted),
        ("sslmode=require&sslrootcert=@other.crt", Refused),
        ("sslmode=require PGSSLROOTCERT=@other.crt", Refused),
        ("sslmode=require&sslrootcert=@missing.crt", Stricter),
        ("sslrootcert=@other.crt", Refused),
        (
            "sslmode=verify-ca&sslrootcert=@other.crt SSL_CERT_FILE=@ca.crt",
            Refused,
        ),
        ("sslmode=verify-full SSL_CERT_FILE=@ca.crt", Refused),
        ("sslmode=require&channel_binding=require", Refused),
        (
            "sslmode=verify-ca&sslrootcert=@ca.crt&sslcrl=@current.crl",
            Accepted,
        ),
        (
            "sslmode=verify-ca&sslrootcert=@ca.crt&sslcrl=@revoking.crl",
            Refused,
        ),
        ("sslmode=require&ssl_max_protocol_version=TLSv1.2", Accepted),
    ] {
        bench.assert(settings, expected);
    }

    bench
        .certificates
        .issue("generated", "generated", "generated", "");
    bench.present(&["generated"]).await;
    bench
        .administer("ALTER SYSTEM SET ssl_max_protocol_version = 'TLSv1.2'")
        .await;
    bench.server.require_passwords().await.unwrap();
    for (settings, expected) in [
        ("", Accepted),
        ("sslmode=require&channel_binding=require", Accepted),
        ("sslmode=require&ssl_min_protocol_version=TLSv1.3", Refused),
        ("sslrootcert=@other.crt", Stricter),
    ] {
        bench.assert(settings, expected);
    }
}

#[tokio::test]
async fn psql_and_aedile_read_the_same_files() {
    let mut bench = Bench::new(Kind::Postgres).await;
    bench.present(&["server"]).await;
    bench.server.require_passwords().await.unwrap();
    bench.install("other.crt", "root.crt");
    bench.assert("", Stricter);
    bench.assert("sslmode=require", Refused);
    bench.assert("sslmode=require&sslrootcert=@ca.crt", Accepted);

    bench.install("ca.crt", "root.crt");
    bench
        .server
        .admit("hostssl all all 127.0.0.1/32 cert")
        .await
        .unwrap();
    bench.assert("sslmode=verify-full", Refused);
    bench.install("client.crt", "postgresql.crt");
    bench.install("client.key", "postgresql.key");
    bench.assert("sslmode=verify-full", Accepted);
    bench.assert("sslmode=verify-full&channel_binding=require", Refused);
    let key = bench.certificates.path("client.key");
    fs::set_permissions(key, fs::Permissions::from_mode(0o644)).unwrap();
    bench.assert("sslmode=verify-full&sslkey=@client.key", Refused);

    bench.certificates.revoke("revoking", &["server"]);
    bench.install("revoking.crl", "root.crl");
    bench.assert("sslmode=verify-full", Refused);
}

#[tokio::test]
async fn mariadb_and_aedile_refuse_the_same_servers() {
    let mut bench = Bench::new(Kind::Mariadb).await;
    for (settings, expected) in [
        ("", Accepted),
        ("ssl-mode=VERIFY_IDENTITY", Refused),
        ("ssl-mode=REQUIRED", Stricter),
        ("ssl-ca=@ca.crt", Stricter),
        ("ssl-cert=@client.crt&ssl-key=@client.key", Stricter),
    ] {
        bench.assert(settings, expected);
    }

    bench.certificates.issue("old", "localhost", "ca", "");
    bench.present(&["old"]).await;
    bench.administer("ALTER USER job REQUIRE SSL").await;
    for (settings, expected) in [
        ("", Accepted),
        ("ssl-mode=DISABLED", Refused),
        ("ssl-mode=REQUIRED", Accepted),
        ("ssl-ca=@ca.crt", Accepted),
        ("ssl-ca=@other.crt", Refused),
        ("ssl-mode=VERIFY_IDENTITY&ssl-ca=@ca.crt", Accepted),
        (
            "ssl-mode=VERIFY_IDENTITY&ssl-ca=@other.crt SSL_CERT_FILE=@ca.crt",
            Refused,
        ),
        ("ssl-mode=VERIFY_IDENTITY", Refused),
    ] {
        bench.assert(settings, expected);
    }

    bench.certificates.issue("misnamed", "db", "ca", "");
    bench.present(&["misnamed"]).await;
    bench.assert("ssl-mode=VERIFY_CA&ssl-ca=@ca.crt", Accepted);
    bench.assert("ssl-mode=VERIFY_IDENTITY&ssl-ca=@ca.crt", Refused);

    bench.present(&["server"]).await;
    bench.assert("ssl-mode=VERIFY_IDENTITY SSL_CERT_FILE=@ca.crt", Accepted);
    bench.administer("ALTER USER job REQUIRE X509").await;
    bench.assert("ssl-mode=REQUIRED", Refused);
    bench.assert("ssl-cert=@client.crt&ssl-key=@client.key", Accepted);
}
