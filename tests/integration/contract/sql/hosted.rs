//! What hosted services and proxies for MySQL refuse or demand. A relay before MariaDB imitates them.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::JoinSet;

use super::*;

const TOKEN: &str = "a-token";

#[derive(Clone, Copy)]
enum Quirk {
    /// It refuses each statement that has one of these texts.
    Refuses(&'static [&'static str]),
    /// It demands the token with this packet.
    Demands(&'static [u8]),
    /// It stalls once it has passed on this many bytes of a session's answers.
    Stalls(u64),
}

/// A server's database behind a TCP port and a socket.
struct Relay {
    urls: [String; 2],
    _directory: tempfile::TempDir,
    _tasks: JoinSet<()>,
}

impl Relay {
    async fn start(server: &databases::Cluster, quirk: Quirk) -> Self {
        let (directory, port) = (tempfile::tempdir().unwrap(), server.port());
        let path = directory.path().join("socket");
        let (tcp, unix) = (
            TcpListener::bind("127.0.0.1:0").await.unwrap(),
            UnixListener::bind(&path).unwrap(),
        );
        let urls = [
            format!("mysql://root:{TOKEN}@{}/app?", tcp.local_addr().unwrap()),
            format!("mysql://root:{TOKEN}@/app?socket={}&", path.display()),
        ];
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            let mut sessions = JoinSet::new();
            loop {
                tokio::select! {
                    Ok((client, _)) = tcp.accept() => sessions.spawn(serve(client, port, quirk)),
                    Ok((client, _)) = unix.accept() => sessions.spawn(serve(client, port, quirk)),
                };
            }
        });
        Self {
            urls,
            _directory: directory,
            _tasks: tasks,
        }
    }
}

async fn read(source: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let header = source.read_u32_le().await?;
    let mut payload = vec![0; header as usize & 0xff_ffff];
    source.read_exact(&mut payload).await?;
    Ok((header.to_le_bytes()[3], payload))
}

async fn write(
    target: &mut (impl AsyncWrite + Unpin),
    (number, payload): (u8, &[u8]),
) -> io::Result<()> {
    target
        .write_all(&[&payload.len().to_le_bytes()[..3], &[number], payload].concat())
        .await
}

async fn serve(
    mut client: impl AsyncRead + AsyncWrite + Unpin,
    port: u16,
    quirk: Quirk,
) -> io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port)).await?;
    write(&mut client, (0, &read(&mut server).await?.1)).await?;
    write(&mut server, (1, &read(&mut client).await?.1)).await?;
    let (_, mut verdict) = read(&mut server).await?;
    if let Quirk::Demands(request) = quirk {
        write(&mut client, (2, request)).await?;
        if read(&mut client).await?.1 != format!("{TOKEN}\0").as_bytes() {
            verdict = b"\xff\x15\x04#28000Access denied".to_vec();
        }
    }
    write(&mut client, (4, &verdict)).await?;
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (from_server, mut to_server) = server.into_split();
    let answers = async {
        let limit = match quirk {
            Quirk::Stalls(bytes) => bytes,
            _ => u64::MAX,
        };
        if tokio::io::copy(&mut from_server.take(limit), &mut to_client).await? == limit {
            std::future::pending::<()>().await;
        }
        Ok(())
    };
    let requests = async {
        loop {
            let (number, mut payload) = read(&mut from_client).await?;
            let text = String::from_utf8_lossy(&payload);
            if matches!(quirk, Quirk::Refuses(texts) if texts.iter().any(|refused| text.contains(refused)))
            {
                payload = b"\x03SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1105".to_vec();
            }
            write(&mut to_server, (number, &payload)).await?;
        }
    };
    tokio::select! {
        ended = requests => ended,
        ended = answers => ended,
    }
}

async fn server() -> (databases::Cluster, Raw) {
    let server = databases::Cluster::mariadb().await.unwrap();
    let mut raw = Raw::connect(&server.maintenance_url()).await.unwrap();
    let setup =
        format!("CREATE DATABASE app; USE app; {ACCOUNT}; SET PASSWORD = PASSWORD('{TOKEN}')");
    raw.run(&setup).await.unwrap();
    (server, raw)
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn only_a_refusal_that_would_change_results_or_waits_stops_a_job() {
    let (server, mut raw) = server().await;
    for (refused, works) in [
        (&["GET_LOCK"][..], true),
        (&["GET_LOCK", "processlist"], true),
        (
            &[
                "wait_timeout = 1200",
                "net_write_timeout",
                "idle_transaction_timeout",
            ],
            true,
        ),
        (&["max_statement_time"], true),
        (&["SET completion_type", ", completion_type"], true),
        (&["innodb_lock_wait_timeout = "], false),
    ] {
        let relay = Relay::start(&server, Quirk::Refuses(refused)).await;
        let added = Tick::at(&relay.urls[0])
            .add_once(&hex::encode(refused.concat()))
            .await;
        assert_eq!(added.is_ok(), works, "{refused:?}: {added:?}");
    }
    assert_eq!(
        raw.integers("SELECT max(balance) FROM account")
            .await
            .unwrap(),
        [5]
    );
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_statement_is_cancelled_without_named_locks() {
    let (server, mut raw) = server().await;
    let relay = Relay::start(&server, Quirk::Refuses(&["GET_LOCK", "max_statement_time"])).await;
    let mut tick = Tick::at(&relay.urls[0]);
    tick.value("SELECT 1").await;
    tick.budget.time = Duration::from_millis(200);
    assert!(
        tick.autocommit(&endless_update(Kind::Mariadb))
            .await
            .is_err()
    );
    tick.end().await;
    let running = "SELECT count(*) FROM information_schema.processlist WHERE info LIKE 'UPDATE%'";
    until("the statement's end", PATIENCE, async || {
        (raw.integers(running).await.unwrap() == [0]).then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn the_password_itself_is_sent_only_in_private() {
    const CLEARTEXT: &[u8] = b"\xfemysql_clear_password\0";
    let (server, _raw) = server().await;
    for (request, parameter, over_socket) in [
        (CLEARTEXT, "", false),
        (CLEARTEXT, "enable-cleartext-plugin=false", false),
        (CLEARTEXT, "enable-cleartext-plugin=true", true),
        (CLEARTEXT, "allowCleartextPasswords=true", true),
        (b"\xfesha256_password\0", "", true),
        // `caching_sha2_password` has not cached it.
        (b"\x01\x04", "", true),
    ] {
        let relay = Relay::start(&server, Quirk::Demands(request)).await;
        for (url, expected) in relay.urls.iter().zip([false, over_socket]) {
            let answer = Tick::at(&format!("{url}{parameter}"))
                .query("SELECT 1")
                .await;
            assert_eq!(answer.is_ok(), expected, "{url}{parameter}: {answer:?}");
        }
    }
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_row_that_cannot_fit_is_refused_before_it_has_arrived() {
    let (server, _raw) = server().await;
    let relay = Relay::start(&server, Quirk::Stalls(1_100_000)).await;
    let mut tick = Tick::at(&relay.urls[0]);
    tick.budget.time = PATIENCE;
    fails(
        tick.query("SELECT repeat('x', 15000000)").await,
        ErrorKind::ResultTooLarge,
    );
    let fitting = tick.value("SELECT repeat('x', 1000000)").await;
    assert!(fitting == Value::Text("x".repeat(1_000_000)));
}
