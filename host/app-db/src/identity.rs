//! Recognises a server's database behind another URL.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use aedile_clock::SharedClock;
use aedile_connect::DatabaseUrl;

use crate::driver::{CONNECT_TIMEOUT, close_in_time};
use crate::rules::Kind;
use crate::{Database, Dialect, Metadata, Options, Statement, Value};

/// A restored copy shares the system identifier, but not the start time.
const POSTGRES: &str = "SELECT extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text, \
    current_database()::text";
const MYSQL: &str = "SELECT @@hostname, @@port, @@server_id, @@datadir, DATABASE()";

/// Where a URL leads, whatever its login and options.
#[derive(Debug, PartialEq, Eq)]
pub struct Address {
    host: String,
    ip: Option<IpAddr>,
    socket: Option<PathBuf>,
    port: u16,
    /// The database's name.
    pub database: String,
}

impl Address {
    /// The address in a URL of MySQL or MariaDB that names a database. It needs no connection.
    pub fn of_mysql(url: &DatabaseUrl) -> Option<Self> {
        let DatabaseUrl::Mariadb(server) = url else {
            return None;
        };
        let options = server.address();
        Some(Self {
            host: options.get_host().to_owned(),
            ip: None,
            socket: options.get_socket().cloned(),
            port: options.get_port(),
            database: options.get_database()?.to_owned(),
        })
    }
}

/// Whether two URLs lead to one database of one server. If only their hosts or ports differ, both
/// servers are asked who they are, and one that does not answer counts as another.
pub async fn is_same_database(one: &DatabaseUrl, other: &DatabaseUrl, clock: &SharedClock) -> bool {
    let compare = async {
        if Dialect::of(one) != Dialect::of(other) {
            return None;
        }
        let (here, there) = (address(one, clock).await?, address(other, clock).await?);
        if !here.database.eq_ignore_ascii_case(&there.database) {
            return None;
        }
        Some(here == there || identity(one, clock).await? == identity(other, clock).await?)
    };
    Box::pin(compare).await.unwrap_or(false)
}

async fn address(url: &DatabaseUrl, clock: &SharedClock) -> Option<Address> {
    match url {
        DatabaseUrl::Sqlite(_) => None,
        DatabaseUrl::Postgres(url) => {
            let server = url.primary(clock, CONNECT_TIMEOUT).await.ok()?;
            Some(Address {
                socket: server.socket().map(PathBuf::from),
                host: server.host,
                ip: server.address,
                port: server.port,
                database: server.database.unwrap_or(server.user),
            })
        }
        DatabaseUrl::Mariadb(_) => Address::of_mysql(url),
    }
}

/// What the server says about itself and the database. Any login may read it.
async fn identity(url: &DatabaseUrl, clock: &SharedClock) -> Option<Vec<Value>> {
    let query = Statement::plain(match url {
        DatabaseUrl::Postgres(_) => POSTGRES,
        _ => MYSQL,
    });
    let source = Arc::new(url.clone());
    let database = Database::new(source, Options::default(), Metadata::in_memory());
    let ask = async {
        let mut connection = database.open(url, clock, CONNECT_TIMEOUT).await.ok()?;
        let answer = connection.run_own(&query, Kind::Read).await;
        close_in_time(connection, clock).await;
        Some(answer.ok()?.rows.concat())
    };
    clock.timeout(CONNECT_TIMEOUT, ask).await.ok()?
}
