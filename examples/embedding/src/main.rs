//! A service that runs Aedile's maintenance inside its own process.
//!
//! `maintenance` embeds the runtime. `http` is the surrounding service, which answers
//! whether or not this node holds the lease.

mod http;
mod maintenance;

use std::net::SocketAddr;

use anyhow::{Context, bail};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::maintenance::Rule;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_max_level(tracing::Level::INFO)
        .init();
    let arguments: Vec<String> = std::env::args()
        .skip(1)
        .filter(|word| word != "--")
        .collect();
    let (database, storage, address, rule) = match &arguments[..] {
        [database, storage, address] => (database, storage, address, None),
        [database, storage, address, prefix, ttl] => {
            (database, storage, address, Some(Rule { prefix, ttl }))
        }
        _ => bail!("usage: aedile-example-embedding DATABASE-URL STORAGE ADDRESS [KEY-PREFIX TTL]"),
    };
    let address: SocketAddr = address.parse().context("ADDRESS must be IP:PORT")?;
    let mut terminate = signal(SignalKind::terminate())?;

    let listener = TcpListener::bind(address).await?;
    let maintenance = maintenance::start(database, storage, rule).await?;
    let service = async {
        // With port 0, this line is how the caller learns the port.
        println!("listening on {}", listener.local_addr()?);
        http::serve(&listener, &maintenance).await
    };
    let served = tokio::select! {
        served = service => served,
        _ = terminate.recv() => Ok(()),
        _ = tokio::signal::ctrl_c() => Ok(()),
    };
    // Releases the lease, so that another node can take over immediately.
    maintenance.stop().await;
    served
}
