//! Recognises uncaught exceptions in plugins built with the first JavaScript SDK.
//!
//! That SDK logs `ERROR: STACK` and asks for a retry with `ERROR` as the reason. A retry
//! never leads to rollback or quarantine, so it is reported as a trap instead.

use super::{Failure, Returned};
use crate::TickEnd;
use crate::text::sanitize;

/// Passes `returned` through, unless `last_error` shows that it is an uncaught exception.
pub(super) fn check(returned: Returned, last_error: Option<&str>) -> Result<Returned, TickEnd> {
    if let (Returned::Tick(Err(Failure::Retry(retry))), Some(line)) = (&returned, last_error)
        && retry.after_ms == 0
        && is_exception(&retry.reason, line)
    {
        let message = format!("uncaught exception: {line}");
        return Err(TickEnd::Trap { message });
    }
    Ok(returned)
}

fn is_exception(reason: &str, line: &str) -> bool {
    let Some(stack) = line.strip_prefix(&format!("{}: ", sanitize(reason))) else {
        return false;
    };
    // A frame is `FUNCTION@FILE:LINE:COLUMN`, and line breaks are escaped.
    let is_frame = |frame: &str| {
        let mut position = frame.rsplit(':').take(2);
        frame.contains('@') && position.all(|number| number.parse::<u32>().is_ok())
    };
    stack == "no stack" || stack.split("\\n").any(is_frame)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_reason_followed_by_a_stack_is_an_exception() {
        let check = |reason, line| is_exception(reason, &sanitize(line));
        assert!(check(
            "TypeError: x",
            "TypeError: x: run@plugin.js:7:3\n@index.js:1:1\n"
        ));
        assert!(check("a\nstring", "a\nstring: no stack"));
        assert!(!check("throttled", "throttled: by user@store:9000"));
        assert!(!check("throttled", "TypeError: x: run@plugin.js:7:3\n"));
    }
}
