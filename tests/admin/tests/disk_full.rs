//! Disk exhaustion, on a small tmpfs in a private mount namespace.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;

use aedile_tests_admin::Client;
use aedile_tests_support::binary::{self, Node, unconfigured};

/// Mounts the tmpfs, then executes the node.
const ON_SMALL_DISK: &str = r#"mount -t tmpfs -o size=3m small "$1" && shift && exec "$@""#;

/// Write until nothing more fits.
fn fill(path: &Path) {
    let mut file = File::create(path).unwrap();
    while file.write(&[0; 4096]).is_ok() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_a_full_disk_and_recovers() {
    let dir = tempfile::tempdir().unwrap();
    let disk = dir.path().join("disk");
    fs::create_dir(&disk).unwrap();
    // A user namespace allows mounting without root.
    let mut command = unconfigured("unshare");
    command
        .args(["--user", "--map-root-user", "--mount", "sh", "-c"])
        .args([ON_SMALL_DISK, "sh"])
        .arg(&disk)
        .arg(binary::path())
        .args(["run", "--node", "anna", "--admin"])
        .arg("127.0.0.1:0")
        .arg(format!("--meta-url=sqlite:{}/meta.db", disk.display()))
        .arg(format!("--storage=-2@file://{}", dir.path().display()));
    let mut node = Node::of(command, "anna", dir.path());
    let client = Client::of(&node).await;
    client.until_leader().await;

    let seen = Path::new("/proc").join(node.id().to_string()).join("root");
    let filler = seen.join(disk.strip_prefix("/").unwrap()).join("filler");
    fill(&filler);
    client
        .until("it says so", "/api/v1/status", |status| {
            let database = &status["ready"]["checks"][0];
            let reason = database["reason"].as_str().unwrap_or_default();
            status["leader"]["here"] == false && reason.contains("disk is full")
        })
        .await;
    fs::remove_file(&filler).unwrap();
    client.until_leader().await;
    assert_eq!(node.stop(), Some(0), "{}", node.log());
}
