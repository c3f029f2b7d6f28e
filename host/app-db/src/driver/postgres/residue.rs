//! Recognises the statements whose effect on a session `DISCARD ALL` may not undo.

/// These seed `random()`, or keep a connection of their own.
const LASTING_CALLS: [&str; 3] = ["setseed", "dblink_connect", "dblink_connect_u"];

/// Whether the text may name a custom setting, which a reset leaves defined but empty, or leave
/// other state. It also searches strings, where `DO` and `EXECUTE` have their statements.
pub(super) fn may_survive_reset(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut rest = text.as_str();
    while let Some(start) = rest.find(is_name) {
        let word = &rest[start..];
        let (word, after) = word.split_at(word.find(|c| !is_name(c)).unwrap_or(word.len()));
        let lasts = match word {
            "set" | "reset" | "show" | "local" | "session" => is_lasting_name(after),
            "set_config" | "current_setting" => !has_ordinary_name(after),
            "load" => after.trim_start().starts_with('\''),
            _ => LASTING_CALLS.contains(&word),
        };
        if lasts {
            return true;
        }
        rest = after;
    }
    false
}

/// Whether the text starts with a qualified name or `seed`, or may hide one behind a comment.
fn is_lasting_name(text: &str) -> bool {
    let text = text.trim_start();
    let end = text.find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$' | '"'));
    let (name, rest) = text.split_at(end.unwrap_or(text.len()));
    let (name, rest) = (name.trim_matches('"'), rest.trim_start());
    let is_qualified = !name.is_empty() && rest.starts_with('.');
    is_qualified || name == "seed" || rest.starts_with("/*") || rest.starts_with("--")
}

/// Whether a call's first argument is one literal with the name of a built-in setting.
fn has_ordinary_name(arguments: &str) -> bool {
    let name = || {
        let first = arguments.trim_start().strip_prefix('(')?.trim_start();
        let (name, rest) = first.strip_prefix('\'')?.split_once('\'')?;
        rest.trim_start().starts_with([',', ')']).then_some(name)
    };
    name().is_some_and(|name| !name.contains('.') && name != "seed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_custom_setting_is_found_however_it_is_named() {
        for text in [
            "SET app.tenant = 1",
            "set LOCAL\n\"app\" . tenant TO 1",
            "SET \"app.tenant\" = 1",
            "SET /* why */ app.tenant = 1",
            "RESET app.tenant",
            "SELECT pg_catalog.SET_CONFIG ('app.tenant', '1', true)",
            "SELECT set_config($1, '1', true)",
            "SELECT set_config('app' || '.tenant', '1', true)",
            "SELECT current_setting('app.tenant', true)",
            "DO $$ BEGIN EXECUTE 'SET SESSION app.tenant = 1'; END $$",
            "SELECT setseed(0.5)",
            "SET seed = 0.5",
            "LOAD 'auto_explain'",
        ] {
            assert!(may_survive_reset(text), "{text}");
        }
    }

    #[test]
    fn ordinary_statements_leave_nothing() {
        for text in [
            "UPDATE app.counter SET n = n + 1.5, load = 2 WHERE app.counter.id = 1",
            "SET LOCAL work_mem = '1.5GB'",
            "SELECT set_config('statement_timeout', '2.5s', true), current_setting('TimeZone')",
            "DELETE FROM session WHERE session.id = 1",
            "SELECT * FROM größe OFFSET t.n",
        ] {
            assert!(!may_survive_reset(text), "{text}");
        }
    }
}
