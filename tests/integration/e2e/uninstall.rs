//! `aedile uninstall` and `aedile plugin prune --purge`.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use aedile_state::{Command, Dialect};
use aedile_tests_support::binary;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use serde_json::json;

fn put(key: &str) -> Command {
    let (key, value) = (key.to_owned(), b"1".to_vec());
    Command::PutKv { key, value }
}

/// Deploys a plugin, and gives it a key and a file. Returns the paths of its module and file.
async fn deploy(pico: &mut Picomq, name: &str) -> [std::path::PathBuf; 2] {
    let module = Module::noter(name, "1.0.0", "k", "v");
    fs::write(pico.dir().join("plugin.wasm"), &module.bytes).unwrap();
    pico.aedile(0, "plugin deploy DIR/plugin.wasm --grant commands.put-kv");
    pico.send(vec![put(&format!("aedile/kv/{name}/k"))]).await;
    let own = pico.dir().join("objects/aedile");
    let file = own.join(format!("data/{name}/out/report"));
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(&file, "text").unwrap();
    [own.join("modules").join(module.digest()), file]
}

async fn keys(pico: &mut Picomq, prefix: &str) -> Vec<String> {
    let state = pico.state().await;
    state
        .kv_scan(prefix, None)
        .map(|(key, _)| key.to_owned())
        .collect::<Vec<_>>()
}

async fn uninstall_leaves_only_what_picomq_wrote(kind: Kind) {
    let mut pico = Picomq::new(kind, Dialect::Base, 2).await;
    pico.send(vec![put("aedile-other"), put("user/key")]).await;
    let files = deploy(&mut pico, "notes").await;
    pico.aedile(0, "run --until-idle");
    pico.aedile(5, "hold add 1");
    assert_contains(&pico.aedile(2, "uninstall --yes"), "would ignore 1 hold");
    pico.aedile(0, "hold rm 1");
    pico.aedile(0, "lease freeze");

    let last = pico.last().await;
    let preview = pico.json("uninstall");
    assert_eq!(preview["releases_lease"], true);
    assert_eq!(pico.last().await, last, "a preview writes nothing");
    let done = pico.json("uninstall --yes");
    assert_eq!(
        (&done["keys"], &done["tables"]),
        (&preview["keys"], &preview["tables"])
    );
    assert_eq!(keys(&mut pico, "").await, ["aedile-other", "user/key"]);
    for table in preview["tables"].as_array().unwrap() {
        let query = format!("DELETE FROM {}", table.as_str().unwrap());
        assert!(pico.raw.run(&query).await.is_err(), "{table} exists");
    }
    assert!(files.iter().all(|file| file.exists()));

    assert_eq!(
        pico.json("uninstall --purge --yes")["releases_lease"],
        false
    );
    let rest = pico.json("uninstall --purge");
    assert_eq!(
        [&rest["keys"], &rest["files"], &rest["tables"]],
        [&json!(0), &json!(0), &json!([])]
    );
    assert_eq!(pico.stored(2), [0, 1]);
}

aedile_tests_support::for_each_database!(uninstall_leaves_only_what_picomq_wrote);

#[tokio::test(flavor = "multi_thread")]
async fn uninstall_refuses_the_files_of_another_database() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 2).await;
    let files = deploy(&mut pico, "notes").await;
    let mut lost = Picomq::empty(Kind::Sqlite, Dialect::Base).await;
    lost.start().await;
    let store = format!("--storage=-2@file://{}/objects", pico.dir().display());
    assert_contains(
        &lost.aedile(5, &format!("uninstall --purge --yes {store}")),
        "nothing was removed",
    );
    assert!(files.iter().all(|file| file.exists()));
}

#[tokio::test(flavor = "multi_thread")]
async fn purging_a_removed_plugin_spares_the_others() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 2).await;
    let gone = deploy(&mut pico, "notes").await;
    let kept = deploy(&mut pico, "notes-two").await;
    // Another deploy has stored this module, and is about to write its revision.
    let uploading = gone[0].with_file_name("0".repeat(64));
    fs::write(&uploading, "module").unwrap();
    assert_contains(&pico.aedile(2, "plugin prune notes --purge"), "not removed");
    assert_contains(&pico.aedile(2, "plugin prune cleaner --purge"), "built-in");
    pico.aedile(0, "plugin remove notes");

    let preview = pico.json("plugin prune notes --purge --dry-run");
    assert_eq!(
        [&preview["purged"]["keys"], &preview["purged"]["files"]],
        [1, 2]
    );
    assert_eq!(preview["files"], json!(["aedile/data/notes/out/report"]));
    assert!(gone.iter().all(|file| file.exists()));
    assert_eq!(
        pico.json("plugin prune notes --purge --yes")["purged"],
        preview["purged"]
    );
    assert!(gone.iter().all(|file| !file.exists()));
    assert!(kept.iter().chain([&uploading]).all(|file| file.exists()));
    assert_eq!(
        keys(&mut pico, "aedile/kv/").await,
        ["aedile/kv/notes-two/k"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn purge_asks_first_on_a_terminal() {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 2).await;
    let [_, file] = deploy(&mut pico, "notes").await;
    pico.aedile(0, "plugin remove notes");
    let purge = |flags: &str, answer: &str| {
        let line = format!(
            "{} plugin prune notes --purge {flags}",
            binary::path().display()
        );
        let mut child = binary::unconfigured("script")
            .args(["--quiet", "--return", "--command", &line, "/dev/null"])
            .env("AEDILE_META_URL", pico.url())
            .env(
                "AEDILE_STORAGE",
                format!("-2@file://{}/objects", pico.dir().display()),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("script is needed (Debian and Ubuntu: apt install bsdutils)");
        writeln!(child.stdin.as_ref().unwrap(), "{answer}").unwrap();
        // Closing the input would end the session.
        let _input = child.stdin.take();
        let output = child.wait_with_output().unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
        )
    };
    for (answer, code) in [("", 2), ("no", 2), ("y", 0)] {
        let (status, shown) = purge("", answer);
        assert_eq!(status, Some(code), "{shown}");
        assert_contains(&shown, "aedile/data/notes/out/report");
        assert_eq!(file.exists(), code != 0);
    }
    assert_eq!(purge("--yes", "no").0, Some(0));
}
