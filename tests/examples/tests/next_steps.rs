//! The steps that `aedile plugin new` prints work as pasted, wherever the cluster is.

use std::os::unix::fs::symlink;

use aedile_tests_examples::{Toolchain, root, run};
use aedile_tests_support::binary;

/// Runs `prepare` in an empty directory, then the steps for a project in `project`.
fn paste(prepare: &str, project: &str, flags: &[&str]) {
    let folder = tempfile::tempdir().expect("a folder can be made");
    symlink(binary::path(), folder.path().join("aedile")).expect("a link");
    run(binary::unconfigured("timeout")
        .args(["5m", "bash"])
        .arg(root().join("tests/examples/tests/next_steps.sh"))
        .args([prepare, project])
        .args(flags)
        .current_dir(folder.path())
        .env("REPO", root())
        .env("CLANG", Toolchain::clang()));
}

#[test]
fn without_a_node() {
    paste("", "my-job", &[]);
}

#[test]
fn beside_a_node() {
    paste("start_node one --standalone", "-it's a $job", &[]);
}

#[test]
fn below_a_node() {
    let prepare =
        "mkdir -p 'a b/c'; cd 'a b'; touch aedile.toml; start_node one --standalone; cd c";
    paste(prepare, ".", &[]);
}

#[test]
fn with_a_cluster_in_variables() {
    let prepare = "empty_directory; mkdir objects; start_node one --standalone";
    paste(prepare, "../elsewhere/job", &[]);
}

#[test]
fn with_a_cluster_in_a_file() {
    for (file, flags) in [
        ("aedile.toml", &[][..]),
        ("my node.toml", &["--config", "my node.toml"]),
    ] {
        let prepare = format!("start_node_from '{file}'");
        paste(&prepare, "my-job", flags);
    }
}

/// The other tests use C, which builds fastest.
#[test]
fn every_language_has_the_same_steps() {
    let steps = |language: &str| {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let path = folder.path().to_str().expect("a path in UTF-8");
        let new = [
            "plugin", "new", "my-job", "--lang", language, "--dir", path, "--json",
        ];
        binary::json_for(0, &new)["steps"]
            .to_string()
            .replace(path, "DIR")
    };
    let expected = steps("c");
    assert!(expected.contains("deploy DIR/my_job.wasm"), "{expected}");
    for language in ["rust", "js", "ts", "python"] {
        assert_eq!(steps(language), expected, "{language}");
    }
}
