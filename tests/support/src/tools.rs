//! External programs that tests use, installed by `.ci/setup`.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The repository's root directory.
///
/// # Panics
/// Never in practice, because this crate is inside the repository.
pub fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let root = here.ancestors().nth(2);
    root.expect("the crate lies two folders below the top")
        .to_path_buf()
}

/// Reads a text file, relative to the repository root.
///
/// # Panics
/// If it cannot be read.
pub fn text(path: &str) -> String {
    let path = root().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Fails within `make test`, so that a test which needs a tool cannot pass there by luck.
fn require_tools(name: &str) {
    assert!(
        std::env::var_os("AEDILE_TEST_WITHOUT_TOOLS").is_none(),
        "`make test` needs only Rust: mark this test `#[ignore = \"needs {name}\"]`"
    );
}

/// A command for a system program.
///
/// # Panics
/// If it is not on `PATH`.
pub fn program(name: &str) -> Command {
    require_tools(name);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut folders = std::env::split_paths(&path);
    let found = folders.find_map(|folder| Some(folder.join(name)).filter(|path| path.is_file()));
    Command::new(found.unwrap_or_else(|| panic!("{name} is not on PATH: {}", advice(name))))
}

/// How to install a program that is run with [`program`] or [`packaged`].
fn advice(name: &str) -> &'static str {
    match name {
        "node" | "pt-archiver" => "run `.ci/setup jobs`",
        "python" => "run `.ci/setup test`",
        "bash" | "chroot" | "cp" | "find" | "ldd" | "sh" | "unshare" => {
            "install the system's package"
        }
        _ => "run `.ci/setup deployment`",
    }
}

/// A program that pip installed for a test suite, from its `requirements.txt`.
///
/// # Panics
/// The program is not installed.
pub fn packaged(suite: &str, name: &str) -> Command {
    require_tools(name);
    let path = root().join(format!("target/toolchains/{suite}/bin/{name}"));
    assert!(
        path.is_file(),
        "{} is missing: {}",
        path.display(),
        advice(name)
    );
    Command::new(path)
}

/// Runs a program and returns its standard output followed by its standard error.
///
/// # Panics
/// The program fails. The message includes all of its output.
pub fn passes(command: &mut Command) -> String {
    let output = command
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let printed = text(&output.stdout) + &text(&output.stderr);
    assert!(output.status.success(), "{command:?}\n{printed}");
    printed
}
