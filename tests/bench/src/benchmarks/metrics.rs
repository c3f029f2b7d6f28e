//! Measures the cost of monitoring a node with many plugins.

use std::net::SocketAddr;
use std::time::Duration;

use aedile_admin::{AdminOptions, Listener};
use aedile_control::{JobReport, RuntimeOptions};
use aedile_log::MetaUrl;
use aedile_tests_support::databases::{Database, Kind};
use anyhow::Context as _;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::deploy;
use crate::{Bar, Context, Measurement, Samples, Unit};

pub(super) const ABOUT: &str = "Requests `/metrics` from a node with idle plugins. Each request \
opens a connection and renders the page. The `/livez` baseline is almost entirely connection \
cost.";

/// The timeout when waiting for the first ticks.
const LIMIT: Duration = Duration::from_secs(120);

pub(super) async fn run(context: &Context) -> anyhow::Result<Vec<Measurement>> {
    let plugins = context.size(100, 100, 3);
    aedile_admin::metrics::record();
    let database = Database::create(Kind::Sqlite).await?;
    let url: MetaUrl = database.url().parse()?;
    let dir = TempDir::new()?;
    let files = dir.path().join("plugins");
    std::fs::create_dir(&files)?;
    for number in 0..plugins {
        let name = format!("idle-{number:02}");
        let manifest = format!(
            r#"{{"name":"{name}","version":"1.0.0","grants":["state"],"schedule":{{"interval":"1s"}}}}"#
        );
        let module =
            aedile_tests_support::guests::module(&name, &format!(";; manifest: {manifest}\n"));
        std::fs::write(files.join(format!("{name}.wasm")), module)?;
    }
    let options = RuntimeOptions {
        plugin_dir: Some(files),
        ..RuntimeOptions::default()
    };
    let node = deploy::node(context, &url, &dir, options).await?;
    let options = AdminOptions {
        listen: SocketAddr::from(([127, 0, 0, 1], 0)),
        ..AdminOptions::default()
    };
    let admin = Listener::bind(options).await?.serve(node.observer());
    let mut status = node.watch();
    let all_ticked = status.wait_for(|status| {
        let ticked = |plugin: &&JobReport| plugin.ticks > 0;
        status.plugins.iter().filter(ticked).count() >= plugins
    });
    let waited = context.clock.timeout(LIMIT, all_ticked).await;
    drop(waited.context("a tick of each plugin")??);
    let (mut metrics, mut alive) = (Samples::default(), Samples::default());
    let mut bytes = 0;
    for _ in 0..context.size(2_000, 500, 5) {
        let began = context.now();
        bytes = get(admin.address(), "/metrics").await?.len();
        metrics.push(context.since(began).as_secs_f64() * 1e3);
        let began = context.now();
        get(admin.address(), "/livez").await?;
        alive.push(context.since(began).as_secs_f64() * 1e3);
    }
    admin.stop().await;
    node.stop().await;
    let what = format!("{} KB of metrics, {plugins} plugins", bytes / 1000);
    Ok(vec![
        Measurement::new(what, Unit::Milliseconds, metrics)
            .beside("`/livez`", alive)
            .must(Bar::AtMost(10.0, "")),
    ])
}

/// Sends a GET request on a new connection and returns the response.
async fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    anyhow::ensure!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
    Ok(answer)
}
