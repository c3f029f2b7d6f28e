//! The archive, and what an installation has beside the binary: the systemd unit, man pages and
//! completions.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use aedile_tests_support::binary::{self, Node, unconfigured};
use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::environment::{BOUND, Environment, drained};
use aedile_tests_support::tools::{passes, program, root, text};

use crate::containers::image::{Image, USER, Variables};
use crate::containers::operator::{GUIDE, JOBS, Operator, SESSIONS, documented};

const UNIT: &str = "examples/deployment/aedile.service";
/// Where the unit has the binary.
const INSTALLED: &str = "/usr/local/bin/aedile";

/// The values of a key of the unit, in order.
fn values(key: &str) -> Vec<String> {
    let key = format!("{key}=");
    let unit = text(UNIT);
    let lines = unit.lines().filter_map(|line| line.strip_prefix(&key));
    lines.map(str::to_owned).collect()
}

/// The code block of the installation guide that contains `needle`.
fn example(needle: &str) -> String {
    let guide = text(GUIDE);
    let mut blocks = guide.split("```").skip(1).step_by(2);
    let block = blocks.find(|block| block.contains(needle)).unwrap();
    block.split_once('\n').unwrap().1.to_owned()
}

#[test]
fn systemd_takes_the_unit_and_finds_it_well_confined() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("aedile.service");
    let here = binary::path().to_str().unwrap();
    for drop_in in [String::new(), example("[Service]")] {
        std::fs::write(&path, text(UNIT).replace(INSTALLED, here) + &drop_in).unwrap();
        let mut verify = program("systemd-analyze");
        let printed = passes(verify.args(["verify", "--man=no"]).arg(&path));
        assert_eq!(printed, "", "systemd has remarks");
        // In tenths of its exposure level, from 0 to 100.
        let bound = ["security", "--offline=yes", "--no-pager", "--threshold=15"];
        passes(program("systemd-analyze").args(bound).arg(&path));
    }
}

/// The system calls of a group that systemd names.
fn calls(groups: &BTreeMap<String, Vec<String>>, name: &str, found: &mut BTreeSet<String>) {
    if !name.starts_with('@') {
        found.insert(name.to_owned());
        return;
    }
    for part in &groups[name] {
        calls(groups, part, found);
    }
}

/// The groups as `systemd-analyze syscall-filter` lists them.
fn groups() -> BTreeMap<String, Vec<String>> {
    let listed = passes(program("systemd-analyze").args(["syscall-filter", "--no-pager"]));
    let mut groups: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut group = String::new();
    for line in listed.lines() {
        match line.strip_prefix("    ") {
            Some(name) if !name.starts_with('#') => {
                groups.get_mut(&group).unwrap().push(name.to_owned());
            }
            None if line.starts_with('@') => {
                line.clone_into(&mut group);
                groups.insert(group.clone(), Vec::new());
            }
            _ => {}
        }
    }
    groups
}

/// The variables that the unit takes from its file of credentials, with a token made
/// as the documentation says.
fn credentials(env: &Environment) -> BTreeMap<String, String> {
    // systemd reads it: the unit's own user may not.
    assert_eq!(values("EnvironmentFile"), ["-/etc/aedile/credentials"]);
    let file = env.dir().join("credentials");
    std::fs::write(&file, format!("AEDILE_META_URL={}\n", env.url())).unwrap();
    let page = text("docs/reference/http-api.md");
    let mut lines = page.lines();
    let line = lines
        .find(|line| line.contains("AEDILE_ADMIN_TOKEN=$("))
        .unwrap();
    let line = line.replace("/etc/aedile/credentials", file.to_str().unwrap());
    passes(program("sh").args(["-ec", &line]));
    let text = std::fs::read_to_string(&file).unwrap();
    let pairs = text.lines().map(|line| line.split_once('=').unwrap());
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

/// Ask a node for a change; the first line of its answer.
fn post(node: &Node, path: &str, token: &str) -> String {
    let log = node.log();
    let (_, address) = log.split_once("API at http://").unwrap();
    let address = address.split_whitespace().next().unwrap();
    let body = r#"{"who": "ann", "why": "OPS-7"}"#;
    let mut stream = TcpStream::connect(address).unwrap();
    write!(
        stream,
        "POST {path} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer.lines().next().unwrap_or_default().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_unit_starts_a_node_and_allows_every_system_call_that_it_makes() {
    let env = Environment::new(Kind::Postgres, 10, 50).await;
    let config = env.dir().join("aedile.toml");
    let settings = format!("storage = \"{}\"\nadmin = \"127.0.0.1:0\"\n", env.storage());
    std::fs::write(&config, settings).unwrap();
    let start = values("ExecStart").remove(0);
    let start = start
        .replace(INSTALLED, binary::path().to_str().unwrap())
        .replace("/etc/aedile/aedile.toml", config.to_str().unwrap());
    let credentials = credentials(&env);
    let calls_made = env.dir().join("calls");
    let mut command = strace(&calls_made);
    command.args(start.split(' ')).envs(&credentials);
    let mut node = Node::of(command, "unit", env.dir());
    drained(&mut env.raw().await, BOUND).await;
    let disable = |token: &str| post(&node, "/api/v1/plugins/cleaner/disable", token);
    assert_eq!(disable("wrong-wrong-wrong"), "HTTP/1.1 401 Unauthorized");
    assert_eq!(
        disable(&credentials["AEDILE_ADMIN_TOKEN"]),
        "HTTP/1.1 200 OK"
    );
    assert_eq!(node.stop(), Some(0));
    assert_allowed(&std::fs::read_to_string(&calls_made).unwrap(), "connect");
}

/// Follows the guide, and creates the directories as systemd does for a dynamic user.
fn install_standalone(image: &Image) {
    let settings = example("standalone = true") + &example("[databases.app]");
    std::fs::create_dir_all(image.path("/etc/aedile")).unwrap();
    std::fs::write(image.path("/etc/aedile/aedile.toml"), settings).unwrap();
    std::fs::write(image.path("/jobs.toml"), text(JOBS)).unwrap();
    for (key, parent) in [
        ("StateDirectory", "/var/lib"),
        ("CacheDirectory", "/var/cache"),
    ] {
        let name = values(key).remove(0);
        image.make_writable(&format!("{parent}/private/{name}"));
        let link = image.path(parent).join(&name);
        std::os::unix::fs::symlink(format!("private/{name}"), link).unwrap();
    }
    image.make_writable(&documented("install -d -m 700 ")[0]);
    image.make_writable(&documented("ReadWritePaths=")[0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standalone_service_keeps_a_job_that_root_applies() {
    let image = Image::new();
    install_standalone(&image);
    let connect = async |file: &str| {
        let url = format!("sqlite:{}", image.path(file).display());
        Raw::connect(&url).await.unwrap()
    };
    std::fs::write(image.path("/srv/app/app.db"), "").unwrap();
    image.make_writable("/srv/app/app.db");
    let mut app = connect("/srv/app/app.db").await;
    app.run(SESSIONS).await.unwrap();
    let variables = Variables::from([("AEDILE_ADMIN".to_owned(), "127.0.0.1:0".to_owned())]);
    let sudo = Operator {
        image: &image,
        user: 0,
        variables: &variables,
    };
    let logs = tempfile::tempdir().unwrap();
    let calls_made = logs.path().join("calls");
    let start = || {
        let service = image.command(USER, values("ExecStart")[0].split(' '), &variables);
        let mut command = strace(&calls_made);
        command.arg(service.get_program()).args(service.get_args());
        command
            .envs(&variables)
            .env("CACHE_DIRECTORY", "/var/cache/aedile");
        Node::of(command, "unit", logs.path())
    };
    let stop = |mut node: Node| {
        assert_eq!(node.stop(), Some(0));
        let trace = std::fs::read_to_string(&calls_made).unwrap();
        // The earlier calls are those of `chroot`.
        let (_, trace) = trace.split_once(&format!("execve(\"{INSTALLED}")).unwrap();
        assert_allowed(trace, "fsync");
    };

    sudo.run("check");
    let node = start();
    sudo.await_leader().await;
    sudo.run(&format!("{} --yes", documented("sudo aedile ")[0]));
    let mut metadata = connect("/var/lib/aedile-data/meta.db").await;
    sudo.await_run_and_backup(&mut app, &mut metadata).await;
    metadata.close().await.unwrap();
    stop(node);

    sudo.run("plugin set row-ttl.sessions --every 10m");
    sudo.run("backup now");
    let directories = ["/var/lib/aedile-data/", "/srv/app"].map(|path| image.path(path));
    let owned_by_root = passes(program("find").args(directories).args(["-uid", "0"]));
    assert_eq!(owned_by_root, "");

    let node = start();
    sudo.await_leader().await;
    sudo.run_job_again(&mut app).await;
    stop(node);
}

/// Records the system calls of the command in the further arguments.
fn strace(output: &Path) -> Command {
    let mut command = unconfigured(program("strace").get_program());
    // As a grandchild, so that the signal goes to the node itself.
    command
        .args(["-D", "-f", "-qq", "--signal=none", "-o"])
        .arg(output);
    command
}

/// Asserts that a trace has the call `expected`, and none that the unit refuses.
fn assert_allowed(trace: &str, expected: &str) {
    let groups = groups();
    let mut allowed = BTreeSet::new();
    for filter in values("SystemCallFilter") {
        let mut named = BTreeSet::new();
        let names = filter.trim_start_matches('~').split(' ');
        names.for_each(|name| calls(&groups, name, &mut named));
        if filter.starts_with('~') {
            allowed = &allowed - &named;
        } else {
            allowed.extend(named);
        }
    }
    let made: BTreeSet<String> = trace
        .lines()
        .filter_map(|line| line.split_whitespace().nth(1)?.split_once('('))
        .map(|(name, _)| name.to_owned())
        .collect();
    assert!(made.contains(expected) && made.len() > 30, "{made:?}");
    let refused = &made - &allowed;
    assert!(refused.is_empty(), "the unit refuses {refused:?}");
}

#[test]
fn every_command_has_a_man_page_that_is_well_formed() {
    let dir = tempfile::tempdir().unwrap();
    let pages = dir.path().join("share/man/man1");
    binary::run_for(0, &["man", pages.to_str().unwrap()]);
    let mut names = BTreeSet::new();
    for entry in std::fs::read_dir(&pages).unwrap() {
        let path = entry.unwrap().path();
        passes(
            program("mandoc")
                .args(["-T", "lint", "-W", "warning"])
                .arg(&path),
        );
        names.insert(path.file_name().unwrap().to_str().unwrap().to_owned());
    }
    for name in ["aedile.1", "aedile-run.1", "aedile-plugin-deploy.1"] {
        assert!(names.contains(name), "{names:?}");
    }
    assert!(
        !names.iter().any(|name| name.contains("demo-")),
        "{names:?}"
    );
    let run = pages.join("aedile-run.1");
    let run = passes(program("mandoc").args(["-T", "html"]).arg(run));
    assert!(run.contains("AEDILE_META_URL"), "{run}");
}

#[test]
fn bash_completes_commands_and_flags() {
    let dir = tempfile::tempdir().unwrap();
    let script = dir.path().join("aedile");
    std::fs::write(&script, binary::run_for(0, &["completions", "bash"])).unwrap();
    passes(program("bash").arg("-n").arg(&script));
    for (typed, expected) in [
        ("aedile pl", "plan plugin"),
        ("aedile plugin dep", "deploy"),
        ("aedile run --take", "--take-over"),
        ("aedile demo-w", ""),
    ] {
        let complete = r#"source "$0"; COMP_WORDS=($1); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
            _aedile aedile "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[*]}""#;
        let found = passes(
            program("bash")
                .args(["-c", complete])
                .arg(&script)
                .arg(typed),
        );
        assert_eq!(found.trim(), expected, "{typed}");
    }
    for shell in ["zsh", "fish", "elvish", "powershell"] {
        let script = binary::run_for(0, &["completions", shell]);
        assert!(
            script.contains("plugin") && !script.contains("demo-writer"),
            "{shell}"
        );
    }
}

#[test]
fn the_archive_installs_as_the_guide_says() {
    let dir = tempfile::tempdir().unwrap();
    let (dist, prefix) = (dir.path().join("dist"), dir.path().join("prefix"));
    let script = root().join("xtask/dist.sh");
    passes(program("bash").arg(script).arg(binary::path()).arg(&dist));
    assert_eq!(std::fs::read_dir(&dist).unwrap().count(), 2);

    // An existing directory keeps its mode.
    let bin = prefix.join("bin");
    std::fs::create_dir_all(&bin).unwrap();
    std::fs::set_permissions(&bin, Permissions::from_mode(0o770)).unwrap();
    let install = example("sha256sum").replace("sudo ", "");
    let install = install.replace("/usr/local", prefix.to_str().unwrap());
    passes(program("sh").args(["-ec", &install]).current_dir(&dist));
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&bin), 0o770);

    let unit = &documented("install -D -m 644 /usr/local/")[0];
    for file in [
        unit.split(' ').next().unwrap(),
        "share/doc/aedile/LICENSE",
        "share/doc/aedile/docs/operate/moving.md",
        "share/man/man1/aedile-apply.1",
        "share/bash-completion/completions/aedile",
        "share/zsh/site-functions/_aedile",
        "share/fish/vendor_completions.d/aedile.fish",
    ] {
        let path = prefix.join(file);
        assert!(path.metadata().unwrap().len() > 0, "{file}");
        assert_eq!(mode(&path), 0o644, "{file}");
    }
    let notices =
        std::fs::read_to_string(prefix.join("share/doc/aedile/THIRD-PARTY-NOTICES")).unwrap();
    // Libraries of the host and of the guests, and the MIT, BSD and ISC licences.
    for text in [
        "\nring v",
        "\nwit-bindgen v",
        "free of charge",
        "in binary form",
        "with or without fee",
    ] {
        assert!(notices.contains(text), "{text}");
    }
    assert!(!notices.contains("stateright"), "only the tests use it");
    let aedile = bin.join("aedile");
    assert_eq!(mode(&aedile), 0o755);
    assert!(!passes(program("readelf").arg("--sections").arg(&aedile)).contains(".symtab"));
    let version = passes(unconfigured(&aedile).arg("--version"));
    assert_eq!(version, binary::run_for(0, &["--version"]));
}
