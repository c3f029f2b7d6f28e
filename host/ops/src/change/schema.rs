//! Validates a plugin's configuration against the JSON Schema in its manifest.

use std::sync::mpsc;
use std::time::Duration;

use boon::{Compiler, ErrorKind, Schemas, SchemeUrlLoader, ValidationError};
use serde_json::{Map, Value};

/// The schema's base URI. Nothing is fetched from it.
const BASE_URI: &str = "aedile:config-schema";
/// The maximum number of violations to report.
const MAX_VIOLATIONS: usize = 10;
/// A schema can take exponential time to evaluate.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Why schema validation failed.
#[derive(Debug, thiserror::Error)]
pub enum SchemaError {
    /// The configuration violates the schema in the listed places.
    #[error("the configuration does not match the schema in the plugin's manifest:\n{}", .0.join("\n"))]
    Config(Vec<String>),
    /// The schema itself is invalid.
    #[error("`config-schema` in the plugin's manifest is not a valid JSON Schema: {0}")]
    Schema(String),
    /// Validation timed out.
    #[error(
        "timed out after {} s validating the configuration against `config-schema` in the \
         plugin's manifest; simplify the schema",
        TIMEOUT.as_secs()
    )]
    Timeout,
}

/// Validates a configuration, blocking for up to five seconds.
///
/// # Errors
/// The configuration or the schema is invalid, or validation timed out. Validation cannot
/// be cancelled: after a timeout its thread runs until it finishes or the process exits.
pub fn check(schema: &Value, config: &Map<String, Value>) -> Result<(), SchemaError> {
    let schema = schema.clone();
    let config = Value::Object(config.clone());
    let (reply, answer) = mpsc::channel();
    let thread = std::thread::Builder::new().name("config-schema".to_owned());
    thread
        .spawn(move || {
            let _ = reply.send(validate(schema, &config));
        })
        .map_err(|error| SchemaError::Schema(error.to_string()))?;
    match answer.recv_timeout(TIMEOUT) {
        Ok(result) => result,
        Err(mpsc::RecvTimeoutError::Timeout) => Err(SchemaError::Timeout),
        Err(mpsc::RecvTimeoutError::Disconnected) => {
            Err(SchemaError::Schema("it cannot be compiled".to_owned()))
        }
    }
}

fn validate(schema: Value, config: &Value) -> Result<(), SchemaError> {
    let wrong = |error: boon::CompileError| SchemaError::Schema(format!("{error:#}"));
    let mut compiler = Compiler::new();
    // With no URL scheme registered, a `$ref` can reach neither files nor the network.
    compiler.use_loader(Box::new(SchemeUrlLoader::new()));
    compiler.add_resource(BASE_URI, schema).map_err(wrong)?;
    let mut schemas = Schemas::new();
    let index = compiler.compile(BASE_URI, &mut schemas).map_err(wrong)?;
    let Err(error) = schemas.validate(config, index) else {
        return Ok(());
    };
    let mut found = Vec::new();
    violations(&error, &mut found);
    found.dedup();
    if found.len() > MAX_VIOLATIONS {
        let rest = found.len() - MAX_VIOLATIONS;
        found.truncate(MAX_VIOLATIONS);
        found.push(format!("  … and {rest} more"));
    }
    Err(SchemaError::Config(found))
}

/// Collects the leaves of the error tree; inner nodes only group them.
fn violations(error: &ValidationError<'_, '_>, found: &mut Vec<String>) {
    if !error.causes.is_empty() {
        for cause in &error.causes {
            violations(cause, found);
        }
        return;
    }
    let location = error.instance_location.to_string();
    let location = if location.is_empty() { "/" } else { &location };
    let reason = match &error.kind {
        ErrorKind::AdditionalProperties { got } => format!(
            "unknown {}",
            got.iter()
                .map(|name| format!("`{}`", name.escape_debug()))
                .collect::<Vec<_>>()
                .join(", ")
        ),
        ErrorKind::FalseSchema => "no value is allowed here".to_owned(),
        kind => kind.to_string(),
    };
    found.push(format!("  {}: {reason}", location.escape_debug()));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn against(schema: &Value, config: Value) -> Result<(), String> {
        let Value::Object(config) = config else {
            panic!("an object");
        };
        check(schema, &config).map_err(|error| error.to_string())
    }

    #[test]
    fn violations_are_reported_with_path_and_reason() {
        let schema = json!({
            "type": "object",
            "required": ["rules"],
            "additionalProperties": false,
            "properties": {
                "rules": { "type": "array", "items": {
                    "type": "object",
                    "required": ["prefix", "ttl"],
                    "properties": {
                        "prefix": { "type": "string", "minLength": 1 },
                        "ttl": { "type": "string", "pattern": "^[0-9]+[smhd]$" },
                    },
                }},
            },
        });
        let good = json!({"rules": [{"prefix": "a/", "ttl": "1h"}]});
        assert_eq!(against(&schema, good), Ok(()));
        for (config, expected) in [
            (json!({}), "  /: missing properties 'rules'"),
            (json!({"rules": [], "rule": 1}), "  /: unknown `rule`"),
            (
                json!({"rules": [{"prefix": "a/"}]}),
                "  /rules/0: missing properties 'ttl'",
            ),
            (
                json!({"rules": [{"prefix": "a/", "ttl": 3}]}),
                "  /rules/0/ttl: want string, but got number",
            ),
            (
                json!({"rules": [{"prefix": "", "ttl": "1 hour"}]}),
                "  /rules/0/ttl: '1 hour' does not match pattern",
            ),
        ] {
            let text = against(&schema, config).expect_err(expected);
            assert!(text.contains(expected), "{text}");
        }
        let many = json!({"rules": vec![json!({}); 100]});
        let text = against(&schema, many).expect_err("many");
        assert!(
            text.lines().count() == MAX_VIOLATIONS + 2 && text.contains("and 90 more"),
            "{text}"
        );
    }

    #[test]
    fn a_schema_reads_no_file_and_asks_no_network() {
        // A valid schema, so the reference would resolve if files were read.
        let folder = tempfile::tempdir().expect("a directory");
        let file = folder.path().join("other.json");
        std::fs::write(&file, "{}").expect("a file");
        for reference in [
            format!("file://{}", file.display()),
            "https://example.org/schema.json".to_owned(),
            "other.json".to_owned(),
        ] {
            let schema = json!({"properties": {"a": {"$ref": reference}}});
            let text = against(&schema, json!({"a": 1})).expect_err(&reference);
            assert!(text.contains("is not a valid JSON Schema"), "{text}");
        }
    }

    #[test]
    fn an_invalid_schema_is_reported_as_such() {
        for schema in [
            json!({"type": "objekt"}),
            json!({"properties": 3}),
            json!({"$schema": "https://example.org/dialect"}),
            json!({"properties": {"a": {"pattern": "("}}}),
            json!([]),
        ] {
            let text = against(&schema, json!({"a": "b"})).expect_err("no schema");
            assert!(
                text.contains("is not a valid JSON Schema"),
                "{schema}: {text}"
            );
        }
    }

    #[test]
    fn a_schema_that_refers_to_itself_ends() {
        let text = against(&json!({"$ref": "#"}), json!({})).expect_err("a circle");
        assert!(text.contains("cycle"), "{text}");
    }

    #[test]
    fn an_exponential_schema_times_out() {
        // Each definition tries the one below it twice: 2^60 tries.
        let mut definitions = Map::new();
        definitions.insert("d0".to_owned(), json!({"type": "object"}));
        for depth in 1..60 {
            let below = json!({"$ref": format!("#/$defs/d{}", depth - 1)});
            let twice = json!({"allOf": [below.clone(), below]});
            definitions.insert(format!("d{depth}"), twice);
        }
        let schema = json!({"$defs": definitions, "$ref": "#/$defs/d59"});
        let text = against(&schema, json!({})).expect_err("slow");
        assert!(text.contains("simplify the schema"), "{text}");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn no_schema_and_no_configuration_panics(
            keyword in "(type|items|enum|required|pattern|minimum|\\$ref|\\$id|properties|format|if)",
            value in "[\\PC]{0,12}",
        ) {
            let config = json!({"a": value, "b": [1, {"c": null}]});
            for schema in [json!({&keyword: value}), json!({"properties": {"a": {&keyword: [value]}}})] {
                let _ = against(&schema, config.clone());
            }
        }
    }
}
