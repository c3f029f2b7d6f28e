//! The image and the files that run it. There need be no container engine: linters
//! read the files, and the image's last stage is put together here of what its base
//! and the Dockerfile give it.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use aedile_tests_support::binary::{self, Node, unconfigured};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::tools::{packaged, passes, program, root, text};
use aedile_tests_support::wait::until;
use serde_json::Value;
use tempfile::TempDir;

const COMPOSE: &str = "examples/deployment/compose.yaml";
const KUBERNETES: &str = "examples/deployment/kubernetes.yaml";

/// The libraries that the image's base has.
const BASE: [&str; 9] = [
    "ld-linux-x86-64.so.2",
    "ld-linux-aarch64.so.1",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
    "libstdc++.so.6",
];

/// The last stage of the Dockerfile, as a folder.
struct Image {
    dir: TempDir,
}

impl Image {
    fn new() -> Self {
        let image = Self {
            // Beside the binary, so that it can be linked.
            dir: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
        };
        let linked = passes(program("ldd").arg(binary::path()));
        let libraries = linked
            .split_whitespace()
            .filter(|word| word.starts_with('/'));
        for library in libraries {
            let name = Path::new(library).file_name().unwrap().to_str().unwrap();
            assert!(BASE.contains(&name), "the image's base has no {name}");
            image.put(Path::new(library), library);
        }
        let certificates = "/etc/ssl/certs/ca-certificates.crt";
        image.put(Path::new(certificates), certificates);
        let [from, to] = copied();
        assert_eq!(from, "/out/bin/aedile");
        image.put(binary::path(), &to);
        image
    }

    fn root(&self) -> PathBuf {
        self.dir.path().join("root")
    }

    fn put(&self, from: &Path, to: &str) {
        let to = self.root().join(to.trim_start_matches('/'));
        std::fs::create_dir_all(to.parent().unwrap()).unwrap();
        let from = from.canonicalize().unwrap();
        if std::fs::hard_link(&from, &to).is_err() {
            std::fs::copy(&from, &to).unwrap();
        }
    }

    /// A command in a container of it: as the user that the Dockerfile names, who can
    /// write nothing.
    fn command(&self, words: &[String], environment: &BTreeMap<String, String>) -> Command {
        let mut command = if nix::unistd::geteuid().is_root() {
            let mut command = unconfigured(program("chroot").get_program());
            command.arg(format!("--userspec={}", instruction("USER")));
            command
        } else {
            let mut command = unconfigured(program("unshare").get_program());
            command.args(["--user", "--map-root-user", "chroot"]);
            command
        };
        command.arg(self.root()).args(words).envs(environment);
        command
    }
}

/// The rest of an instruction of the Dockerfile's last stage.
fn instruction(name: &str) -> String {
    let text = text("Dockerfile").replace("\\\n", " ");
    let (_, last) = text.rsplit_once("\nFROM ").unwrap();
    let found = last.lines().find_map(|line| line.strip_prefix(name));
    found.unwrap().trim().to_owned()
}

/// The words of one that ends in a list.
fn words(name: &str) -> Vec<String> {
    let text = instruction(name);
    serde_json::from_str(&text[text.find('[').unwrap()..]).unwrap()
}

fn copied() -> [String; 2] {
    let text = instruction("COPY");
    let words: Vec<String> = text.split_whitespace().skip(1).map(str::to_owned).collect();
    words.try_into().unwrap()
}

/// Have a variable say something else in one place.
fn swap(environment: &mut BTreeMap<String, String>, name: &str, old: &str, new: &str) {
    let value = environment.get_mut(name).unwrap();
    assert!(value.contains(old), "{name} is {value}, without {old}");
    *value = value.replace(old, new);
}

/// Where the node listens.
async fn address(node: &Node) -> String {
    let listens = async || {
        let log = node.log();
        let (_, rest) = log.split_once("API at http://")?;
        // In JSON a quotation mark follows.
        let end = rest.find(|letter: char| !letter.is_ascii_digit() && !".:".contains(letter))?;
        Some(rest[..end].to_owned())
    };
    until("the admin listener", BOUND, listens).await.0
}

#[test]
fn the_linters_find_nothing() {
    let files = ["Dockerfile", COMPOSE, KUBERNETES].map(|file| root().join(file));
    let [dockerfile, compose, kubernetes] = &files;
    passes(packaged("e2e", "hadolint").arg(dockerfile));
    let printed = passes(
        packaged("e2e", "kubernetes-validate")
            .arg("--strict")
            .arg(kubernetes),
    );
    assert_eq!(printed.matches(" passed ").count(), 2, "{printed}");
    let parse = "import sys, compose_spec; \
                 compose_spec.PyCompose.from_yaml(open(sys.argv[1]).read()).validate()";
    passes(packaged("e2e", "python").args(["-c", parse]).arg(compose));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_image_runs_as_the_compose_file_says() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let store = S3Server::start("records").await.unwrap();
    let image = Image::new();
    let compose: Value = serde_yaml_ng::from_str(&text(COMPOSE)).unwrap();
    let environment = compose["services"]["aedile"]["environment"].clone();
    let mut environment: BTreeMap<String, String> = serde_json::from_value(environment).unwrap();
    // The services have other addresses here.
    let url = "postgres://pico:pico@database/pico";
    swap(&mut environment, "AEDILE_META_URL", url, &database.url());
    let storage = format!("http://{}", store.address());
    swap(
        &mut environment,
        "AEDILE_STORAGE",
        "http://storage:9000",
        &storage,
    );
    swap(&mut environment, "AEDILE_ADMIN", ":7460", ":0");
    for (name, value) in store.environment() {
        environment
            .insert(name.to_owned(), value.to_owned())
            .unwrap();
    }
    let token = "0123456789abcdef0123456789abcdef";
    let given = environment.insert("AEDILE_ADMIN_TOKEN".to_owned(), token.to_owned());
    assert!(given.unwrap().starts_with("${AEDILE_ADMIN_TOKEN:?"));

    let start = [words("ENTRYPOINT"), words("CMD")].concat();
    let mut node = Node::of(
        image.command(&start, &environment),
        "image",
        image.dir.path(),
    );
    environment.insert("AEDILE_ADMIN".to_owned(), address(&node).await);
    let mut check = image.command(&words("HEALTHCHECK"), &environment);
    let mut healthy = async || check.output().unwrap().status.success().then_some(());
    until("a healthy container", BOUND, &mut healthy).await;
    let ready = ["/usr/local/bin/aedile", "probe", "ready"].map(str::to_owned);
    let mut ready = image.command(&ready, &environment);
    let ready = async || ready.output().unwrap().status.success().then_some(());
    until("a node that is ready", BOUND, ready).await;

    assert_eq!(node.stop(), Some(0));
    let after = check.output().unwrap();
    assert_eq!(after.status.code(), Some(12), "{after:?}");
    let printed = String::from_utf8_lossy(&after.stderr).into_owned();
    assert!(
        printed.contains("cannot reach a node at http://127.0.0.1:"),
        "{printed}"
    );
}

/// What a kubelet gets: it asks by the pod's address, without a token.
fn status(port: &str, path: &str) -> Option<u16> {
    let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).ok()?;
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: 10.1.2.3:7460\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    answer.split(' ').nth(1)?.parse().ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_starts_as_its_manifest_says_and_its_probes_are_answered() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let store = S3Server::start("records").await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let manifest = text(KUBERNETES);
    let deployment = manifest.split("\n---\n").next().unwrap();
    let deployment: Value = serde_yaml_ng::from_str(deployment).unwrap();
    let container = &deployment["spec"]["template"]["spec"]["containers"][0];
    let mut environment: BTreeMap<String, String> = container["env"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| ["name", "value"].map(|key| entry[key].as_str().unwrap().to_owned()))
        .map(|[name, value]| (name, value))
        .collect();
    let bucket = "s3://records?region=eu-central-1";
    swap(
        &mut environment,
        "AEDILE_STORAGE",
        &format!("-2@{bucket}"),
        &store.uri(),
    );
    swap(&mut environment, "AEDILE_ADMIN", ":7460", ":0");
    let mount = container["volumeMounts"][0]["mountPath"].as_str().unwrap();
    let volume = dir.path().to_str().unwrap();
    swap(&mut environment, "AEDILE_CACHE_DIR", mount, volume);
    // What the secret holds, by the command at the head of the file.
    let secret = manifest.split("--from-literal=").skip(1);
    for name in secret.map(|rest| rest.split('=').next().unwrap()) {
        let value = match name {
            "AEDILE_META_URL" => database.url(),
            "AEDILE_ADMIN_TOKEN" => "0123456789abcdef0123456789abcdef".to_owned(),
            _ => {
                let mut keys = store.environment().into_iter();
                keys.find(|(key, _)| *key == name).unwrap().1.to_owned()
            }
        };
        environment.insert(name.to_owned(), value);
    }
    let mut command = unconfigured(binary::path());
    let args: Vec<String> = serde_json::from_value(container["args"].clone()).unwrap();
    command.args(args).envs(&environment);
    let mut node = Node::of(command, "pod", dir.path());
    let address = address(&node).await;
    let (_, port) = address.rsplit_once(':').unwrap();
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
        let path = container[probe]["httpGet"]["path"].as_str().unwrap();
        let good = async || (status(port, path) == Some(200)).then_some(());
        until(probe, BOUND, good).await;
    }
    assert_eq!(
        status(port, "/metrics"),
        Some(401),
        "it is for those with the token"
    );
    assert_eq!(node.stop(), Some(0));
}
