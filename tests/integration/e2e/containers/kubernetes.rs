//! The pods of the Kubernetes manifest, with each Secret in its header.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, Environment, drained};
use aedile_tests_support::port::Port;
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::tools::{passes, program, text};
use aedile_tests_support::wait::until;
use serde_json::Value;

use super::image::{Image, USER, Variables};
use super::operator::{Operator, SESSIONS, documented};
use super::{KUBERNETES, TOKEN, swap};

/// The Secret below a heading in the manifest, with the test's values for its placeholders.
fn secret(heading: &str, store: &S3Server, urls: &[(&str, &str)]) -> Variables {
    let manifest = text(KUBERNETES);
    let mut paragraphs = manifest.split("\n#\n# ");
    let command = paragraphs.find(|text| text.starts_with(heading)).unwrap();
    let mut secret = Variables::new();
    for literal in command.split("--from-literal=").skip(1) {
        let (name, rest) = literal.split_once('=').unwrap();
        let value = rest.split_whitespace().next().unwrap().trim_matches('\'');
        secret.insert(name.to_owned(), value.to_owned());
    }
    for (name, value) in [urls, &store.environment(), &[("AEDILE_ADMIN_TOKEN", TOKEN)]].concat() {
        value.clone_into(secret.get_mut(name).unwrap());
    }
    secret
}

fn container() -> Value {
    let manifest = text(KUBERNETES);
    let deployment = manifest.split("\n---\n").next().unwrap();
    let mut deployment: Value = serde_yaml_ng::from_str(deployment).unwrap();
    deployment["spec"]["template"]["spec"]["containers"][0].take()
}

struct Pod {
    node: Node,
    image: Image,
    variables: Variables,
    admin: Port,
}

impl Pod {
    fn start(name: &str, secret: &Variables, store: &S3Server) -> Self {
        let container = container();
        let mut variables = secret.clone();
        for entry in container["env"].as_array().unwrap() {
            let [name, value] = ["name", "value"].map(|key| entry[key].as_str().unwrap());
            variables.insert(name.to_owned(), value.to_owned());
        }
        let bucket = "-2@s3://records?region=eu-central-1";
        swap(&mut variables, "AEDILE_STORAGE", bucket, &store.uri());
        let admin = Port::reserve().unwrap();
        let declared = format!(":{}", container["ports"][0]["containerPort"]);
        let reserved = format!(":{}", admin.number());
        swap(&mut variables, "AEDILE_ADMIN", &declared, &reserved);
        let image = Image::new();
        for mount in container["volumeMounts"].as_array().unwrap() {
            image.make_writable(mount["mountPath"].as_str().unwrap());
        }
        let args: Vec<String> = serde_json::from_value(container["args"].clone()).unwrap();
        Self {
            node: image.start(name, &args, &variables),
            image,
            variables,
            admin,
        }
    }

    /// The status that a kubelet gets, which uses the pod's address and no token.
    fn status(&self, path: &str) -> Option<u16> {
        let mut stream = TcpStream::connect(self.admin.address()).ok()?;
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: 10.1.2.3:7460\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer.split(' ').nth(1)?.parse().ok()
    }

    async fn await_probes(&self) {
        let container = container();
        for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
            let path = container[probe]["httpGet"]["path"].as_str().unwrap();
            let succeeds = async || (self.status(path) == Some(200)).then_some(());
            until(probe, BOUND, succeeds).await;
        }
    }

    fn operator(&self) -> Operator<'_> {
        Operator {
            image: &self.image,
            user: USER,
            variables: &self.variables,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_survives_a_rolling_update() {
    let own = Database::create(Kind::Postgres).await.unwrap();
    let application = Database::create(Kind::Postgres).await.unwrap();
    let mut metadata = own.raw().await.unwrap();
    let mut app = application.raw().await.unwrap();
    app.run(SESSIONS).await.unwrap();
    let login = application.role(&["ALL ON sample_sessions"]).await.unwrap();
    let store = S3Server::start("jobs").await.unwrap();
    let urls = [
        ("AEDILE_META_URL", &*own.url()),
        ("AEDILE_DATABASES_APP_URL", &login),
    ];
    let secret = secret("For your own jobs", &store, &urls);

    let mut pods = ["a", "b"].map(|name| Pod::start(name, &secret, &store));
    for pod in &pods {
        pod.await_probes().await;
    }
    let operator = pods[0].operator();
    operator.run(&documented("kubectl exec -i deployment/aedile -- aedile ")[0]);
    operator.await_run_and_backup(&mut app, &mut metadata).await;

    for (pod, name) in pods.iter_mut().zip(["c", "d"]) {
        let successor = Pod::start(name, &secret, &store);
        successor.await_probes().await;
        assert_eq!(pod.node.stop(), Some(0));
        *pod = successor;
    }
    pods[0].operator().run_job_again(&mut app).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_manifest_maintains_picomq() {
    let env = Environment::new(Kind::Postgres, 10, 50).await;
    let store = S3Server::start("records").await.unwrap();
    let objects = env.objects().join(".");
    passes(program("cp").arg("-R").args([objects, store.folder()]));
    let secret = secret("For PicoMQ", &store, &[("AEDILE_META_URL", env.url())]);
    let mut pod = Pod::start("a", &secret, &store);
    pod.await_probes().await;
    drained(&mut env.raw().await, BOUND).await;
    assert_eq!(pod.status("/"), Some(200));
    assert_eq!(pod.status("/metrics"), Some(401), "it needs the token");
    assert_eq!(pod.node.stop(), Some(0));
}
