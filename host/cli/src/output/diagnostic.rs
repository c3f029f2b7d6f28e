//! Prepares errors, warnings and log events for output. Data is never shortened.

use std::borrow::Cow;

use aedile_engine::{rewrite_strings, shorten};

use crate::secrets;

/// Masks the secrets in a message, and then shortens the input that it quotes.
///
/// Standard error applies this to every line. A report on standard output must call it.
pub(crate) fn diagnostic(message: &str) -> String {
    shorten(&secrets::mask(message)).into_owned()
}

/// [`diagnostic`] for a log event. The result is one line, and JSON keeps all its fields.
pub(super) fn log_event(event: &str) -> String {
    let masked = secrets::mask(event);
    let mut short = shorten(&masked);
    if short != masked
        && let Ok(mut fields) = serde_json::from_str(&masked)
    {
        rewrite_strings(&mut fields, diagnostic);
        short = Cow::Owned(fields.to_string());
    }
    // A line break within a value could forge another event.
    short.replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_cut_leaves_no_part_of_a_secret() {
        let secret = "Z9".repeat(10);
        secrets::register(&secret);
        let filler = "y".repeat(5000);
        for offset in (0..200).step_by(7) {
            let edge = "y".repeat(offset);
            let message = format!("{edge}{secret}{filler}{secret}{edge}");
            for short in [diagnostic(&message), log_event(&message)] {
                assert!(short.len() < 1000 && !short.contains(['Z', '9']), "{short}");
            }
        }
    }

    #[test]
    fn a_json_event_keeps_its_fields() {
        let input = "\"\\\n".repeat(5000);
        let event = json!({"error": input, "level": "WARN", "spans": [{"name": input}]});
        let short = diagnostic(&input);
        assert_eq!(
            serde_json::from_str::<Value>(&log_event(&event.to_string())).unwrap(),
            json!({"error": short, "level": "WARN", "spans": [{"name": short}]})
        );
    }
}
