//! Compares a plugin test's JSON report with the `--expect` file.

use serde_json::Value;

use crate::output;

/// Maximum number of mismatches to report.
const MAX_MISMATCHES: usize = 20;

/// Lists the mismatches. An object may have extra keys, but array lengths must match.
pub(super) fn unmet(expected: &Value, found: &Value) -> Vec<String> {
    let mut unmet = Vec::new();
    compare("", expected, found, &mut unmet);
    unmet.truncate(MAX_MISMATCHES);
    unmet.iter().map(|text| output::diagnostic(text)).collect()
}

fn compare(location: &str, expected: &Value, found: &Value, unmet: &mut Vec<String>) {
    let here = if location.is_empty() {
        "the report"
    } else {
        location
    };
    match (expected, found) {
        (Value::Object(expected), Value::Object(found)) => {
            for (key, value) in expected {
                let location = match location {
                    "" => key.clone(),
                    _ => format!("{location}.{key}"),
                };
                match found.get(key) {
                    Some(found) => compare(&location, value, found, unmet),
                    None => unmet.push(format!(
                        "{location}: no such field; available: {}",
                        found.keys().cloned().collect::<Vec<_>>().join(", ")
                    )),
                }
            }
        }
        (Value::Array(expected), Value::Array(found)) => {
            if expected.len() != found.len() {
                unmet.push(format!(
                    "{here}: {} expected, {} found: {}",
                    expected.len(),
                    found.len(),
                    short(&Value::Array(found.clone()))
                ));
            }
            for (at, (expected, found)) in expected.iter().zip(found).enumerate() {
                compare(&format!("{location}[{at}]"), expected, found, unmet);
            }
        }
        // 1 and 1.0 are equal.
        (Value::Number(a), Value::Number(b)) if a.as_f64() == b.as_f64() => {}
        (expected, found) if expected == found => {}
        (expected, found) => unmet.push(format!(
            "{here}: {} expected, {} found",
            short(expected),
            short(found)
        )),
    }
}

fn short(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(200) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_match_partially_and_arrays_exactly() {
        let found = json!({
            "deletes": [{"id": 1, "key": "a"}, {"id": 2, "key": "b"}],
            "ticks": [{"outcome": "done", "gauges": {"keys": 2.0}}],
        });
        for met in [
            json!({}),
            json!({"deletes": [{"id": 1}, {"id": 2}]}),
            json!({"ticks": [{"gauges": {"keys": 2}}]}),
        ] {
            assert_eq!(unmet(&met, &found), [""; 0], "{met}");
        }
        for (expected, text) in [
            (json!({"deletes": []}), "deletes: 0 expected, 2 found: [{"),
            (
                json!({"deletes": [{"id": 1}, {"id": 3}]}),
                "deletes[1].id: 3 expected, 2 found",
            ),
            (
                json!({"ticks": [{"outcome": "more"}]}),
                "ticks[0].outcome: \"more\" expected",
            ),
            (
                json!({"delets": []}),
                "delets: no such field; available: deletes",
            ),
            (json!([]), "the report: [] expected"),
        ] {
            let report = unmet(&expected, &found).join("\n");
            assert!(report.starts_with(text), "{report}");
        }
    }
}
