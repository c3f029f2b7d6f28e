//! Progress indicators on a terminal.

use std::io::Read as _;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use crate::cluster::Cluster;

/// Run a command on a terminal without colours until it shows this.
fn shows(cluster: &Cluster, arguments: &str, what: &str) {
    let line = format!("exec {} {arguments}", env!("CARGO_BIN_EXE_aedile"));
    let mut child = Command::new("script")
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .current_dir(cluster.path())
        .env("CONFIGURATION_DIRECTORY", "/nowhere")
        .env("TERM", "xterm")
        .env("NO_COLOR", "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("script is needed (Debian and Ubuntu: apt install bsdutils)");
    let mut out = child.stdout.take().unwrap();
    let mut seen = String::new();
    let mut buffer = [0; 4096];
    while !seen.contains(what) {
        let count = out.read(&mut buffer).unwrap();
        assert!(count > 0, "{arguments} never shows {what:?}: {seen:?}");
        seen.push_str(&String::from_utf8_lossy(&buffer[..count]));
    }
    assert!(!seen.contains("\x1b[3"), "it is coloured: {seen:?}");
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
#[ignore = "needs `script` from util-linux"]
fn waiting_for_the_database_shows_progress_without_colour() {
    let cluster = Cluster::unpack("node-a");
    // Accepts connections but never responds.
    let mute = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!(
        "--meta-url postgres://pico@{}/pico",
        mute.local_addr().unwrap()
    );
    shows(&cluster, &format!("check {url}"), "\rchecking, 1.0 s");
    shows(
        &cluster,
        &format!("status {url}"),
        "\rreading the database, 1.0 s",
    );
    shows(
        &cluster,
        &format!("explain 46 {url}"),
        "\rreading the log, 1.0 s",
    );
}

#[test]
#[ignore = "needs `script` from util-linux"]
fn waiting_for_the_nodes_shows_progress() {
    let cluster = Cluster::unpack("node-a");
    cluster.run(&["run", "--until-idle"]).exits(0);
    // A running node that never applies the change.
    cluster.sql(
        "INSERT INTO aedile_node (node, started_ms, seen_ms, version, applied_idx, status) \
         VALUES ('anna', 0, unixepoch() * 1000, '0.2.0', 0, '{}')",
    );
    let disable = format!("plugin disable cleaner --wait 20s {}", cluster.meta());
    shows(&cluster, &disable, "\rwaiting for the nodes, 1.0 s");
}
