//! Compares the dead-letter redrive with a native loop that sends the same requests.

use std::path::Path;
use std::time::Duration;

use aedile_tests_examples::{Language, build};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::port::Port;
use aedile_tests_support::record_server::{RecordServer, client};
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::invocation::PICOMQ;
use crate::measure::{alternate, rate};
use crate::{Bar, Context, Measurement, Unit};

pub(super) const ABOUT: &str = "The example `rust-dead-letter-redrive` copies records of 100 bytes \
to a new stream, with the default limits. Its time is a whole `aedile plugin run`, on a node that \
already leads. The baseline sends the same reads and appends, 2,000 records at a time, but takes no lease \
and stores no progress. The stand-in answers from memory, which shows Aedile's overhead at its largest. \
`AEDILE_BENCH_PICOMQ` names a `pico` executable of commit 257c9d2, which is started with its default \
settings, SQLite and a local directory.";

const NAME: &str = "dead-letter-redrive";
const GRANTS: [&str; 4] = [
    "commands.put-kv",
    "streams.describe",
    "records.read",
    "records.append:/copy",
];
const RUN: &[&str] = &["run", NAME, "--wait=5m"];
const BATCH: usize = 2000;

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let module = build(Language::Rust, "examples/rust-dead-letter-redrive", NAME);
    std::fs::write(dir.join("redrive.wasm"), module)?;
    let server = RecordServer::start().await;
    let cluster = Cluster::new(&server.url, &server.meta_url, &server.storage, dir);
    let mut measurements = vec![cluster.measure(context, "a stand-in").await?];

    if let Some(pico) = std::env::var_os(PICOMQ.variable) {
        let ports = [Port::reserve()?, Port::reserve()?];
        let [listen, admin] = ports.each_ref().map(|port| port.address().to_string());
        let meta_url = format!("sqlite:{}/meta.db", dir.display());
        let storage = format!("-2@file://{}/objects", dir.display());
        let cluster = Cluster::new(&format!("http://{listen}"), &meta_url, &storage, dir);
        let mut command = binary::unconfigured(pico);
        command
            .args(["serve", "--listen", &listen, "--admin-listen", &admin])
            .args(&cluster.flags);
        let _pico = Node::of(command, "pico", dir);
        aedile_tests_support::wait::until("PicoMQ", BOUND, async || {
            cluster.create("ready").await.ok()
        })
        .await;
        measurements.push(cluster.measure(context, PICOMQ.name).await?);
    }
    Ok(measurements)
}

struct Cluster<'a> {
    url: String,
    /// The database and the store.
    flags: [String; 2],
    /// Has the module and the logs.
    dir: &'a Path,
    client: reqwest::Client,
}

#[derive(Deserialize)]
struct Record {
    seq: usize,
    body: String,
}

impl<'a> Cluster<'a> {
    fn new(url: &str, meta_url: &str, storage: &str, dir: &'a Path) -> Self {
        let flags = [
            format!("--meta-url={meta_url}"),
            format!("--storage={storage}"),
        ];
        Self {
            url: url.to_owned(),
            flags,
            dir,
            client: client(),
        }
    }

    async fn measure(&self, context: &Context, server: &str) -> anyhow::Result<Measurement> {
        let count = context.size(100_000, 10_000, 20);
        self.create("source").await?;
        let flags = [
            "--take-over",
            "--picomq-url",
            &self.url,
            &self.flags[0],
            &self.flags[1],
        ];
        let _node = Node::start("aedile", self.dir, &flags);
        let module = self.dir.join("redrive.wasm").display().to_string();
        let config = config("copy");
        let mut deploy = vec!["deploy", &module, "--on-demand", &config, &self.flags[1]];
        for grant in GRANTS {
            deploy.extend(["--grant", grant]);
        }
        self.plugin(&deploy);
        self.plugin(RUN);
        for start in (0..count).step_by(BATCH) {
            let records =
                (start..count.min(start + BATCH)).map(|at| json!({ "body": format!("{at:0100}") }));
            self.append("source", start, records.collect()).await?;
        }
        let new_name = || format!("copy-{}", context.clock.unix().0);
        let checked = async |target: &str, took: Duration| {
            anyhow::ensure!(self.end(target).await? == count, "{target} is incomplete");
            Ok(rate(count, took))
        };
        let product = async || {
            let target = new_name();
            self.plugin(&["set", NAME, &self::config(&target), &self.flags[1]]);
            let began = context.now();
            self.plugin(RUN);
            checked(&target, context.since(began)).await
        };
        let baseline = async || {
            let target = new_name() + "-native";
            let began = context.now();
            self.copy(&target).await?;
            checked(&target, context.since(began)).await
        };
        let (product, baseline) = alternate(context.rounds.div_ceil(2), product, baseline).await?;
        let measurement = Measurement::new(
            format!("{count} records on {server}"),
            Unit::PerSecond("records"),
            product,
        );
        Ok(measurement
            .beside("native loop", baseline)
            .must(Bar::RatioAtLeast(0.7)))
    }

    /// Runs a subcommand of `aedile plugin`.
    fn plugin(&self, arguments: &[&str]) {
        let arguments = [&["plugin"], arguments, &[&self.flags[0]]].concat();
        tokio::task::block_in_place(|| binary::run_for(0, &arguments));
    }

    async fn copy(&self, target: &str) -> anyhow::Result<()> {
        self.create(target).await?;
        let mut next = 0;
        while next < self.end("source").await? {
            let url = format!(
                "{}/source?format=json&seq={next}&count={BATCH}&bytes=524288",
                self.url
            );
            let page: Vec<Record> =
                serde_json::from_slice(&self.client.get(url).send().await?.bytes().await?)?;
            let copies = page.iter().map(|record| {
                json!({ "body_b64": STANDARD.encode(&record.body), "headers": { "redrive-0-1": record.seq.to_string() } })
            });
            self.append(target, next, copies.collect()).await?;
            next += page.len();
        }
        Ok(())
    }

    async fn create(&self, name: &str) -> anyhow::Result<()> {
        self.client
            .put(format!("{}/{name}", self.url))
            .send()
            .await?
            .error_for_status()?;
        Ok(())
    }

    async fn end(&self, name: &str) -> anyhow::Result<usize> {
        let response = self
            .client
            .head(format!("{}/{name}", self.url))
            .send()
            .await?;
        Ok(response
            .headers()
            .get("Pico-Next-Seq")
            .context("no end offset")?
            .to_str()?
            .parse()?)
    }

    async fn append(&self, name: &str, offset: usize, records: Value) -> anyhow::Result<()> {
        let request = self
            .client
            .post(format!("{}/{name}", self.url))
            .header("Content-Type", "application/vnd.picomq.batch+json")
            .header("Pico-Match-Seq", offset)
            .body(format!(r#"{{"records":{records}}}"#));
        request.send().await?.error_for_status()?;
        Ok(())
    }
}

fn config(target: &str) -> String {
    format!(r#"--plugin-config={{"source":"/source","target":"/{target}"}}"#)
}
