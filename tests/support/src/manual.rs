//! Follows a page of the manual in one shell, and compares the output with the page.
//!
//! `tests/README.md` describes the markup.
//! The shell starts in an empty directory, with the functions of `tests/support/manual.sh`.

use std::fmt::Write as _;
use std::{env, fs};

use crate::{binary, tools};

/// Ends the output of each completed step.
const SEPARATOR: char = '\u{1e}';

#[derive(Debug, PartialEq)]
struct Step {
    command: String,
    /// `None` if the page does not show the command.
    output: Option<String>,
}

impl Step {
    fn hidden(command: String) -> Self {
        Self {
            command,
            output: None,
        }
    }
}

/// Runs the examples of a page, given by its path in the repository.
///
/// # Panics
/// If the page has no examples, a command fails, or its output differs from the page.
pub fn follow(page: &str) {
    follow_with(page, &[]);
}

/// [`follow`] with further environment variables.
///
/// # Panics
/// The same.
pub fn follow_with(page: &str, variables: &[(&str, &str)]) {
    follow_text(page, &tools::text(page), variables);
}

/// [`follow`] up to a heading, such as `## Limits`.
///
/// # Panics
/// The same, or if the page lacks the heading.
pub fn follow_until(page: &str, heading: &str) {
    let text = tools::text(page);
    let (before, _) = text.split_once(&format!("\n{heading}\n")).expect(heading);
    follow_text(page, before, &[]);
}

fn follow_text(page: &str, text: &str, variables: &[(&str, &str)]) {
    let steps = parse(text);
    assert!(!steps.is_empty(), "{page} has no examples");
    let transcript = execute(&steps, variables);
    let mut parts = transcript.split(SEPARATOR).peekable();
    let mut failures = String::new();
    for Step { command, output } in &steps {
        let actual = parts.next().unwrap_or_default();
        if parts.peek().is_none() {
            let _ = writeln!(failures, "failed or timed out:\n$ {command}\n{actual}");
            break;
        }
        if output.as_ref().is_some_and(|shown| !agrees(shown, actual)) {
            let _ = writeln!(
                failures,
                "the page shows other output:\n$ {command}\n{actual}"
            );
        }
    }
    assert!(failures.is_empty(), "{page}\n{failures}");
}

fn parse(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let text = line.trim_start();
        if let Some(comment) = text.strip_prefix("<!-- test: ") {
            let command = comment.strip_suffix(" -->").expect("a comment of one line");
            steps.push(Step::hidden(command.to_owned()));
        } else if let Some(info) = text.strip_prefix("```") {
            let indent = line.len() - text.len();
            let block: Vec<&str> = lines
                .by_ref()
                .map(|line| line.get(indent..).unwrap_or_default())
                .take_while(|line| *line != "```")
                .collect();
            if info == "console" {
                steps.extend(parse_console(&block));
            } else if let Some((_, file)) = info.split_once(" title=") {
                let content = block.join("\n");
                steps.push(Step::hidden(format!(
                    "cat > {file} <<'END_OF_FILE'\n{content}\nEND_OF_FILE"
                )));
            }
        }
    }
    steps
}

fn parse_console(block: &[&str]) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = block.iter().peekable();
    while let Some(line) = lines.next() {
        let mut command = line.strip_prefix("$ ").expect("a command").to_owned();
        while command.ends_with('\\') {
            command.push('\n');
            command.push_str(lines.next().expect("the rest of the command"));
        }
        let mut output = String::new();
        while let Some(line) = lines.next_if(|line| !line.starts_with("$ ")) {
            let _ = writeln!(output, "{line}");
        }
        steps.push(Step {
            command,
            output: Some(output),
        });
    }
    steps
}

/// Returns the output of the steps, up to the first that fails unexpectedly.
fn execute(steps: &[Step], variables: &[(&str, &str)]) -> String {
    let mut script = "exec 2>&1; source \"$REPO/tests/support/manual.sh\" || exit\n".to_owned();
    for (index, step) in steps.iter().enumerate() {
        let _ = writeln!(script, "{}\ncode=$?", step.command);
        let may_fail = steps
            .get(index + 1)
            .is_some_and(|next| next.command == "echo $?");
        if !may_fail {
            script.push_str("[ $code = 0 ] || exit\n");
        }
        let _ = writeln!(script, "printf {SEPARATOR}; (exit $code)");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let bin = dir.path().join(".bin");
    fs::create_dir(&bin).expect("a directory");
    std::os::unix::fs::symlink(binary::path(), bin.join("aedile")).expect("a link");
    let path = env::var("PATH").expect("a PATH");
    let output = binary::unconfigured("timeout")
        .args(["15m", "bash", "-c", &script])
        .current_dir(dir.path())
        .env("PATH", format!("{}:{path}", bin.display()))
        .env("REPO", tools::root())
        .envs(variables.iter().copied())
        .output()
        .expect("bash runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Whether the page shows this output, including all its warnings. Column widths and line breaks
/// depend on paths and times, so differences in whitespace are ignored.
fn agrees(shown: &str, actual: &str) -> bool {
    // The SQL driver warns of slow statements on a busy machine.
    let lines = actual.lines().filter(|line| !line.contains(" WARN sqlx"));
    let actual = &Vec::from_iter(lines).join("\n");
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let pattern = words(shown).replace(" … ", " …");
    warnings(shown) == warnings(actual) && matches(&pattern, &words(actual))
}

fn warnings(output: &str) -> usize {
    let words = output.split_whitespace();
    words
        .filter(|word| ["warn", "warning:", "WARN"].contains(word))
        .count()
}

/// Whether `text` equals `pattern`, in which `…` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('…') else {
        return pattern == text;
    };
    let (middle, last) = rest.rsplit_once('…').unwrap_or(("", rest));
    let Some(mut text) = text.strip_prefix(first) else {
        return false;
    };
    for part in middle.split('…') {
        match text.split_once(part) {
            Some((_, after)) => text = after,
            None => return false,
        }
    }
    text.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ellipsis_hides_any_text_but_a_warning() {
        assert!(agrees("took … s\n…\ndone\n", "took   3 s\na\nb\ndone\n"));
        assert!(!agrees(
            "took … s\n…\ndone\n",
            "took 3 s\nwarning: a\ndone\n"
        ));
        assert!(!agrees("a … b … c", "a c b"));
        assert!(!agrees("deleted 2 …", "deleted 20 objects"));
        assert!(!agrees("", "unexpected"));
    }

    #[test]
    fn indented_blocks_and_hidden_commands_are_steps() {
        let page = "<!-- test: a -->\n```sh\nb\n```\n1. Run:\n   ```console\n   $ c \\\n   d\n   e\n   ```";
        let shown = Step {
            command: "c \\\nd".to_owned(),
            output: Some("e\n".to_owned()),
        };
        assert_eq!(parse(page), [Step::hidden("a".to_owned()), shown]);
    }
}
