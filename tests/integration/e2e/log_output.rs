//! Nodes whose log nobody takes: a disk that is full, a pipe without a reader.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

use aedile_tests_support::binary::{path, unconfigured};
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, drained};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A file that takes nothing.
fn full() -> Stdio {
    let full = File::options().write(true).open("/dev/full");
    full.expect("the system has /dev/full").into()
}

fn run(env: &Environment) -> Command {
    let mut command = unconfigured(path());
    command
        .args(["run", "--node", "a", "--meta-url", env.url()])
        .args(["--storage", &env.storage()])
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    command
}

/// It does its work, and stops when it is told to.
async fn works(env: &Environment, mut node: Child) {
    drained(&mut env.raw().await, BOUND).await;
    let id = i32::try_from(node.id()).expect("a process id fits");
    kill(Pid::from_raw(id), Signal::SIGTERM).expect("the node is there");
    let ended = node.wait().expect("it ends");
    assert_eq!(ended.code(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_is_on_a_full_disk_works() {
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let node = run(&env).stderr(full()).spawn().expect("a node");
    works(&env, node).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_has_lost_its_reader_works() {
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let mut node = run(&env).stderr(Stdio::piped()).spawn().expect("a node");
    drop(node.stderr.take());
    works(&env, node).await;
}

#[test]
fn unwritable_stderr_keeps_the_exit_code() {
    let run = |stderr: Stdio| {
        let mut command = unconfigured(path());
        command.args(["status", "--meta-url", "nothing:"]);
        let status = command.stdout(Stdio::null()).stderr(stderr).status();
        status.expect("the binary runs").code()
    };
    assert_eq!(run(full()), run(Stdio::null()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_log_is_full_and_never_read_works() {
    let env = Environment::new(Kind::Sqlite, 4, 20).await;
    let (_reader, mut writer) = UnixStream::pair().expect("a socket pair");
    writer.set_nonblocking(true).expect("a socket");
    while writer.write(b"\n").is_ok() {}
    writer.set_nonblocking(false).expect("a socket");
    let node = run(&env).stderr(OwnedFd::from(writer)).spawn();
    works(&env, node.expect("a node")).await;
}
