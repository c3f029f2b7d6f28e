//! The services of the Compose file.

use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::{Cluster, Raw};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::port::Port;
use aedile_tests_support::tools::{passes, program, root, text};
use aedile_tests_support::wait::until;
use serde_yaml_ng::{Value, from_value};

use super::image::{Image, USER, Variables, words};
use super::operator::{Operator, documented};
use super::{COMPOSE, TOKEN, swap};

/// The services, with the values of a `.env` file.
fn services() -> Value {
    let text = text(COMPOSE)
        .replace("${POSTGRES_PASSWORD:?set it in .env}", "5f1d0c9a7e3b")
        .replace("${AEDILE_ADMIN_TOKEN:?set it in .env}", TOKEN);
    assert!(!text.contains("${"), "{text}");
    let mut compose: Value = serde_yaml_ng::from_str(&text).unwrap();
    compose.apply_merge().unwrap();
    compose["services"].clone()
}

fn strings(list: &Value) -> Vec<String> {
    from_value(list.clone()).unwrap()
}

fn health_check(service: &Value) -> Vec<String> {
    let mut test = strings(&service["healthcheck"]["test"]);
    assert_eq!(test.remove(0), "CMD");
    test
}

/// Starts a server, and prepares it as PostgreSQL's image does.
async fn start_database(service: &Value) -> Cluster {
    let server = Cluster::start().await.unwrap();
    let port = format!("--port={}", server.port());
    let user = service["environment"]["POSTGRES_USER"].as_str().unwrap();
    let volumes = strings(&service["volumes"]);
    let (script, _) = volumes
        .iter()
        .find_map(|volume| volume.split_once(":/docker-entrypoint-initdb.d/"))
        .unwrap();
    passes(
        program("psql")
            .args(["-X", "-v", "ON_ERROR_STOP=1", &server.maintenance_url()])
            .args(["-c", &format!("CREATE ROLE {user} LOGIN SUPERUSER")])
            .args(["-c", &format!("CREATE DATABASE {user} OWNER {user}")])
            .args(["-c", &format!("\\connect {user} {user}"), "-f"])
            .arg(root().join(COMPOSE).with_file_name(script)),
    );
    let check = health_check(service);
    passes(program(&check[0]).args(&check[1..]).arg(port));
    server
}

/// A node's service, with the test's addresses.
struct Service<'a> {
    image: &'a Image,
    definition: &'a Value,
    variables: Variables,
    _admin: Port,
}

impl<'a> Service<'a> {
    fn new(image: &'a Image, definition: &'a Value, server: &Cluster) -> Self {
        let mut variables: Variables = from_value(definition["environment"].clone()).unwrap();
        let host = format!("@127.0.0.1:{}/", server.port());
        for name in ["AEDILE_META_URL", "AEDILE_DATABASES_APP_URL"] {
            swap(&mut variables, name, "@database/", &host);
        }
        let published = definition["ports"][0].as_str().unwrap();
        let (_, target) = published.rsplit_once(':').unwrap();
        let admin = Port::reserve().unwrap();
        let (reachable, local) = (format!("0.0.0.0:{target}"), admin.address().to_string());
        swap(&mut variables, "AEDILE_ADMIN", &reachable, &local);
        for volume in strings(&definition["volumes"]) {
            image.mount_volume(volume.split_once(':').unwrap().1);
        }
        Self {
            image,
            definition,
            variables,
            _admin: admin,
        }
    }

    fn start(&self) -> Node {
        let name = self.definition["hostname"].as_str().unwrap();
        self.image.start(name, &words("CMD"), &self.variables)
    }

    /// The exit codes of the image's health check and of the service's.
    fn health(&self) -> [Option<i32>; 2] {
        [words("HEALTHCHECK"), health_check(self.definition)].map(|check| {
            let mut command = self.image.command(USER, check, &self.variables);
            command.output().unwrap().status.code()
        })
    }
}

/// Starts both nodes at once, and waits until they are healthy.
async fn up(services: &[Service<'_>; 2]) -> [Node; 2] {
    let nodes = services.each_ref().map(Service::start);
    for service in services {
        let healthy = async || (service.health() == [Some(0); 2]).then_some(());
        until("a healthy container", BOUND, healthy).await;
    }
    nodes
}

fn stop(nodes: [Node; 2]) {
    for mut node in nodes {
        assert_eq!(node.stop(), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_survives_a_restart_and_the_loss_of_the_database() {
    let file = services();
    let server = start_database(&file["database"]).await;
    // The nodes can share one root because they have the same volumes.
    assert_eq!(file["node-a"]["volumes"], file["node-b"]["volumes"]);
    let image = Image::new();
    let services = ["node-a", "node-b"].map(|name| Service::new(&image, &file[name], &server));
    let operator = Operator {
        image: &image,
        user: USER,
        variables: &services[0].variables,
    };
    let mut app = Raw::connect(&server.url("app")).await.unwrap();
    let mut metadata = Raw::connect(&server.url("aedile")).await.unwrap();

    let nodes = up(&services).await;
    operator.run(&documented("docker compose exec -T node-a aedile ")[0]);
    operator.await_run_and_backup(&mut app, &mut metadata).await;
    let cache = image.path(&operator.variables["AEDILE_CACHE_DIR"]);
    assert_ne!(cache.read_dir().unwrap().count(), 0);
    stop(nodes);
    assert_eq!(services[0].health(), [Some(12); 2]);

    let nodes = up(&services).await;
    operator.run_job_again(&mut app).await;
    stop(nodes);

    let loss = "DROP SCHEMA public CASCADE; CREATE SCHEMA public";
    metadata.run(loss).await.unwrap();
    for line in documented("docker compose run --rm node-a ") {
        operator.run(&line);
    }
    let nodes = up(&services).await;
    operator.run_job_again(&mut app).await;
    stop(nodes);
}
