//! Runs the commands of `docs/start/tutorial.md` in one shell, and compares their output with the page.

use aedile_tests_support::{binary, tools};

/// Separates the commands' output.
const SEPARATOR: &str = "\u{1e}";

/// The commands of the `console` blocks, each with its expected output.
fn steps(page: &str) -> Vec<(String, String)> {
    let mut steps: Vec<(String, String)> = Vec::new();
    for block in page.split("```console\n").skip(1) {
        for line in block.lines().take_while(|line| *line != "```") {
            match (line.strip_prefix("$ "), steps.last_mut()) {
                (Some(command), _) => steps.push((command.to_owned(), String::new())),
                (None, Some((command, _))) if command.ends_with('\\') => {
                    *command += &format!("\n{line}")
                }
                (None, Some((_, output))) => *output += &format!("{line}\n"),
                (None, None) => panic!("output precedes the first command"),
            }
        }
    }
    steps
}

/// Whether `text` equals `pattern`, in which `…` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('…') {
        None => pattern == text,
        Some((start, rest)) => text.strip_prefix(start).is_some_and(|text| {
            text.char_indices()
                .any(|(at, _)| matches(rest, &text[at..]))
        }),
    }
}

#[test]
fn the_tutorial_shows_the_real_output() {
    let steps = steps(&tools::text("docs/start/tutorial.md"));
    assert!(steps.len() > 10);
    let dir = tempfile::tempdir().expect("a directory");
    let mut script = "set -e; trap 'kill $(jobs -p) 2> /dev/null || true' EXIT\n".to_owned();
    for (command, _) in &steps {
        script += &format!("{command}\nprintf {SEPARATOR}\n");
    }
    let bin = binary::path().parent().expect("a directory").display();
    let output = binary::unconfigured("timeout")
        .args(["5m", "bash", "-c", &script])
        .current_dir(dir.path())
        .env(
            "PATH",
            format!("{bin}:{}", std::env::var("PATH").expect("a PATH")),
        )
        .env("REPO", tools::root())
        .env("AEDILE_ADMIN", "off")
        .output()
        .expect("bash runs");
    let (stdout, stderr) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    assert!(output.status.success(), "{stdout}\n{stderr}");
    for ((command, expected), actual) in steps.iter().zip(stdout.split(SEPARATOR)) {
        assert!(
            matches(expected, actual),
            "$ {command}\n{actual}\nexpected:\n{expected}"
        );
    }
}
