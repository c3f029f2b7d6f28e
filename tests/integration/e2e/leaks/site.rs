//! A cluster with a secret in every setting, an application's database, and a web service.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::{Cluster, Kind, Raw};
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::port::Port;
use tempfile::TempDir;
use tokio::task::JoinSet;

pub(super) const FORMATS: [&str; 5] = ["slack", "discord", "teams", "text", "json"];
pub(super) const FAILING: [&str; 6] = [
    "http.ping",
    "sql.cast",
    "sql.trigger",
    "sql.search",
    "sql.name",
    "row-ttl.people",
];

const APPLICATION: &str = "
    CREATE USER job PASSWORD '<node:database-password>'; CREATE USER node PASSWORD '<node:meta-password>';
    CREATE SCHEMA job AUTHORIZATION job; CREATE SCHEMA node AUTHORIZATION node;
    ALTER DEFAULT PRIVILEGES FOR ROLE node, job GRANT ALL ON TABLES TO PUBLIC;
    ALTER DEFAULT PRIVILEGES FOR ROLE node, job GRANT ALL ON SEQUENCES TO PUBLIC; SET ROLE job;
    CREATE TABLE people (email text PRIMARY KEY, seen timestamptz);
    INSERT INTO people VALUES ('<row:key> <row:word>', '2020-01-01');
    CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF TG_OP = 'DELETE' THEN PERFORM to_tsquery(OLD.email); END IF;
        RAISE 'keep %', OLD.email USING HINT = OLD.email;
    END $$;
    CREATE TRIGGER keep BEFORE UPDATE OR DELETE ON people FOR EACH ROW EXECUTE FUNCTION keep()";

const SETTINGS: &str = r#"
log-level = "debug"
heartbeat = "1s"
storage = "file://DIR/state/store"
picomq-url = "http://CLOSED"
http-allow = ["http.*=ORIGIN X-Key=file:DIR/header", "notify.*=ORIGIN", "pagerduty.*=ORIGIN", "notify.hook=ORIGIN @url=env:HOOK"]
http-proxy = "http://ann:<node:proxy-password>@CLOSED"
http-proxy-except = "127.0.0.1"
[databases.app]
url = "postgres://job:<node:database-password>@SERVER/postgres"
plugins = ["sql.*", "row-ttl.*"]
[databases.down]
url = "mysql://job:<node:mysql-password>@CLOSED/app"
plugins = ["sql.*"]
[databases.filed]
url = "file:DIR/url"
plugins = ["sql.*"]
[secrets.pagerduty]
env = "ROUTING_KEY"
plugins = ["pagerduty.*"]
"#;

const FILES: [(&str, &str); 4] = [
    ("aedile.toml", SETTINGS),
    ("header", "Bearer <node:secret-header>"),
    (
        "url",
        "host=127.0.0.1 port=1 user=job password=<node:url-file>",
    ),
    ("credentials", "AEDILE_PICOMQ_TOKEN=<node:picomq-token>\n"),
];

const VARIABLES: [(&str, &str); 8] = [
    ("ROUTING_KEY", "<node:routing-key>"),
    ("HOOK", "ORIGIN/alerts/hook/<node:webhook>"),
    ("AEDILE_REGISTRY_USER", "ann"),
    ("AEDILE_REGISTRY_PASSWORD", "<node:registry-password>"),
    ("AWS_SECRET_ACCESS_KEY", "<node:aws-key>"),
    ("PGPASSWORD", "<node:pgpassword>"),
    (
        "OTEL_EXPORTER_OTLP_HEADERS",
        "authorization=Bearer%20<node:otlp-header>",
    ),
    ("CONFIGURATION_DIRECTORY", "DIR"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Class {
    Node,
    Job,
    Row,
}

/// The request line with the headers, and the body.
type Received = Vec<(String, String)>;

pub(super) struct Site {
    dir: TempDir,
    server: Cluster,
    metadata: Kind,
    origin: String,
    closed: Port,
    /// Each secret by its placeholder.
    planted: Mutex<BTreeMap<String, String>>,
    found: Mutex<BTreeSet<String>>,
    received: Arc<Mutex<Received>>,
    _service: JoinSet<()>,
}

impl Site {
    pub(super) async fn new(metadata: Kind) -> Self {
        let (api, received) = (Api::start(), Arc::<Mutex<Received>>::default());
        let (origin, mut service) = (api.url(), JoinSet::new());
        service.spawn(serve(api, received.clone()));
        let mut server = Cluster::start().await.unwrap();
        server.require_passwords().await.unwrap();
        let site = Self {
            dir: TempDir::new().unwrap(),
            server,
            metadata,
            origin,
            closed: Port::reserve().unwrap(),
            planted: Mutex::default(),
            found: Mutex::default(),
            received,
            _service: service,
        };
        for folder in ["state", "state/store"] {
            fs::create_dir(site.path(folder)).unwrap();
            fs::set_permissions(site.path(folder), fs::Permissions::from_mode(0o755)).unwrap();
        }
        let mut raw = Raw::connect(&site.server.maintenance_url()).await.unwrap();
        raw.run(&site.plant(APPLICATION)).await.unwrap();
        for (name, text) in FILES {
            site.write(name, text);
        }
        site
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), self.plant(text)).unwrap();
    }

    /// Replaces the placeholders. The secrets have no part in common, so masking one hides no other.
    pub(super) fn plant(&self, text: &str) -> String {
        let mut text = text
            .replace("DIR", self.dir.path().to_str().unwrap())
            .replace("ORIGIN", &self.origin)
            .replace("SERVER", &format!("127.0.0.1:{}", self.server.port()))
            .replace("CLOSED", &format!("127.0.0.1:{}", self.closed.number()));
        while let Some(start) = ["<node:", "<job:", "<row:"]
            .iter()
            .find_map(|mark| text.find(mark))
        {
            let place = text[start..=start + text[start..].find('>').unwrap()].to_owned();
            let secret = format!(
                "k{:016x}7",
                BuildHasherDefault::<DefaultHasher>::default().hash_one(&place)
            );
            text = text.replace(&place, &secret);
            self.planted.lock().unwrap().insert(place, secret);
        }
        text
    }

    pub(super) fn command(&self) -> Command {
        let url = match self.metadata {
            Kind::Sqlite => "sqlite:DIR/state/meta.db",
            _ => "postgres://node:<node:meta-password>@SERVER/postgres",
        };
        let mut command = binary::unconfigured(binary::path());
        command
            .envs(VARIABLES.map(|(name, value)| (name, self.plant(value))))
            .env("AEDILE_META_URL", self.plant(url))
            .current_dir(self.path("state"))
            .stdin(Stdio::null());
        command
    }

    pub(super) fn node(&self, name: &str, has_token: bool) -> Node {
        let mut command = self.command();
        command
            .args([
                "run",
                "--standalone",
                "--node",
                name,
                "--admin",
                "127.0.0.1:0",
            ])
            .envs(has_token.then(|| ("AEDILE_ADMIN_TOKEN", self.plant("<node:admin-token>"))));
        Node::of(command, name, self.dir.path())
    }

    pub(super) fn received(&self) -> Received {
        self.received.lock().unwrap().clone()
    }

    /// Notes each secret of these classes of which `text` has either half.
    pub(super) fn look_for(&self, classes: &[Class], what: &str, text: &str) {
        for (place, secret) in self.planted.lock().unwrap().iter() {
            let is_wanted =
                |class: &Class| place[1..].starts_with(&format!("{class:?}").to_lowercase());
            let (head, tail) = secret.split_at(secret.len() / 2);
            if let Some(at) = text
                .find(head)
                .or(text.find(tail))
                .filter(|_| classes.iter().any(is_wanted))
            {
                let before = &text[text.floor_char_boundary(at.saturating_sub(120))..at];
                self.found
                    .lock()
                    .unwrap()
                    .insert(format!("{place} in {what}, after {before:?}"));
            }
        }
    }

    /// The tables and sequences of the two logins that every role can use.
    pub(super) async fn public_relations(&self) -> i64 {
        let mut raw = Raw::connect(&self.server.maintenance_url()).await.unwrap();
        let query = "SELECT count(DISTINCT c.oid) FROM pg_class c, aclexplode(relacl) a \
            WHERE relowner IN ('node'::regrole, 'job'::regrole) AND a.grantee = 0";
        raw.integers(query).await.unwrap()[0]
    }

    pub(super) fn assert_none_found(&self) {
        let found = self.found.lock().unwrap();
        assert!(found.is_empty(), "{found:#?}");
    }
}

/// Accepts notifications, and refuses any other request with an answer that repeats it.
async fn serve(api: Api, received: Arc<Mutex<Received>>) {
    loop {
        let Ok(mut request) = api.accept().await else {
            continue;
        };
        let text = request.text.clone();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
        received
            .lock()
            .unwrap()
            .push((head.to_owned(), body.to_owned()));
        let (status, echo) = if head.contains("/alerts/") {
            (202, "")
        } else {
            (400, &*text)
        };
        let length = echo.len();
        request
            .write(&format!(
                "HTTP/1.1 {status} X\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{echo}"
            ))
            .await;
    }
}
