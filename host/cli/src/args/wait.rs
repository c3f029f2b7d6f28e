//! The optional value of `--wait` in `aedile apply`, `approve`, `plugin` and `runs` commands.

use std::ffi::{OsStr, OsString};

use aedile_engine::value;

/// The timeout of `--wait` without a value.
pub(super) const DEFAULT_WAIT: &str = "2m";

/// Gives `--wait` its default value where an operand follows, as in `plugin deploy --wait FILE`.
/// The parser would otherwise take the operand as the value.
pub(super) fn resolve_bare_wait(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.get(1).is_none_or(|command| {
        ["apply", "approve", "job", "plugin", "runs"]
            .iter()
            .all(|name| command != name)
    }) {
        return arguments;
    }
    for at in 2..arguments.len() - 1 {
        if arguments[at] == "--" {
            break;
        }
        if arguments[at] == "--wait" && is_operand(&arguments[at + 1]) {
            arguments[at] = format!("--wait={DEFAULT_WAIT}").into();
        }
    }
    arguments
}

/// A number counts as a duration, so that the error can name the missing unit.
fn is_operand(argument: &OsStr) -> bool {
    let text = argument.to_string_lossy();
    let is_duration = value::duration(&text).is_ok() || text.parse::<i64>().is_ok();
    !(is_duration || text.is_empty() || text.starts_with('-'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_operand_after_wait_changes_the_arguments() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for line in [
            "aedile plugin deploy --wait job.wasm",
            "aedile plugin deploy --wait ./1.wasm --canary 3",
            "aedile plugin grant --wait job state metrics",
            "aedile plugin grant job --wait state",
            "aedile plugin run --wait 2fa",
            "aedile job run --wait nightly",
            "aedile apply --wait jobs.toml",
            "aedile approve --wait row-ttl.sessions",
        ] {
            let expected = words(&line.replace("--wait", "--wait=2m"));
            assert_eq!(resolve_bare_wait(words(line)), expected, "{line}");
        }
        for line in [
            "aedile",
            "aedile plugin",
            "aedile plugin deploy --wait 90s job.wasm",
            "aedile plugin deploy --wait 90 job.wasm",
            "aedile plugin deploy --wait  job.wasm",
            "aedile plugin deploy job.wasm --wait --json",
            "aedile plugin deploy job.wasm --wait",
            "aedile plugin grant -- --wait state",
            "aedile run --until-idle --wait soon",
        ] {
            assert_eq!(resolve_bare_wait(words(line)), words(line), "{line}");
        }
    }
}
