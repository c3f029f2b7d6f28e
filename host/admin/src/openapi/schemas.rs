//! Collects the schemas that utoipa derives and makes them strict.

use serde_json::{Map, Value, json};
use utoipa::ToSchema;

/// The document's named schemas.
#[derive(Default)]
pub(super) struct Schemas(Map<String, Value>);

impl Schemas {
    /// Adds `T` and the types that it refers to, and returns a reference to `T`.
    pub(super) fn add<T: ToSchema>(&mut self) -> Value {
        let mut schemas = vec![(T::name().into_owned(), T::schema())];
        T::schemas(&mut schemas);
        for (name, schema) in schemas {
            let mut schema = json!(schema);
            normalize(&mut schema);
            let known = self.0.entry(&name).or_insert_with(|| schema.clone());
            assert!(*known == schema, "two types use the schema name {name}");
        }
        json!({"$ref": format!("#/components/schemas/{}", T::name())})
    }

    pub(super) fn into_json(self) -> Value {
        self.0.into()
    }
}

/// Rewrites a derived schema so that every struct is one object that rejects unknown fields.
///
/// `deny_unknown_fields` is no substitute: stored types must accept fields from newer versions,
/// and the `allOf` that utoipa emits for `serde(flatten)` cannot be closed.
pub(super) fn normalize(schema: &mut Value) {
    let Some(object) = schema.as_object_mut() else {
        return;
    };
    // utoipa labels unsigned integers with signed formats, and publishes `Default` values
    // even where they only stand for an omitted field.
    object.retain(|key, _| !["format", "default", "propertyNames"].contains(&key.as_str()));
    for (key, child) in object.iter_mut() {
        match (key.as_str(), child) {
            ("properties", Value::Object(fields)) => fields.values_mut().for_each(normalize),
            (_, Value::Array(schemas)) => schemas.iter_mut().for_each(normalize),
            ("description", Value::String(text)) => *text = text.replace('\n', " "),
            (_, child) => normalize(child),
        }
    }
    if let Some(Value::Array(tuple)) = object.get("prefixItems") {
        object.insert("minItems".to_owned(), tuple.len().into());
    }
    if let Some(Value::Array(parts)) = object.remove("allOf") {
        // A field's description comes last and takes precedence over that of its type.
        if let Some(text) = parts.last().and_then(|part| part.get("description")) {
            object.entry("description").or_insert_with(|| text.clone());
        }
        for part in parts {
            assert!(
                part["$ref"].is_null(),
                "flattened fields need `schema(inline)`: {part}"
            );
            merge(schema, &flatten_variants(part));
        }
    } else if let Some(single) = object.get("oneOf").and_then(single_alternative) {
        object.remove("oneOf");
        merge(schema, &single);
    }
    if schema["properties"].is_object() {
        schema["additionalProperties"] = false.into();
    } else if schema["additionalProperties"] == false {
        // A struct without fields.
        schema["properties"] = json!({});
    }
}

/// Simplifies a `oneOf` of one inline schema, and optionally null, to that schema.
fn single_alternative(alternatives: &Value) -> Option<Value> {
    let alternatives = alternatives.as_array()?.iter();
    let (null, others): (Vec<_>, Vec<_>) = alternatives.partition(|one| one["type"] == "null");
    let [single] = others[..] else { return None };
    let mut single = single.clone();
    if !null.is_empty() {
        single["type"] = json!([single.get("type")?, "null"]);
        if let Some(Value::Array(values)) = single.get_mut("enum") {
            values.push(Value::Null);
        }
    }
    Some(single)
}

/// Turns a tagged enum into one object that requires the fields common to all variants.
fn flatten_variants(schema: Value) -> Value {
    let Some(variants) = schema["oneOf"].as_array() else {
        return schema;
    };
    let mut object = json!({});
    for variant in variants {
        merge(&mut object, variant);
    }
    if let Some(required) = object["required"].as_array_mut() {
        for variant in variants {
            let own = variant["required"].as_array();
            required.retain(|field| own.is_some_and(|own| own.contains(field)));
        }
    }
    object
}

/// Recursively adds the keys and array items of `from` that `into` lacks.
fn merge(into: &mut Value, from: &Value) {
    match (into, from) {
        (Value::Object(into), Value::Object(from)) => {
            for (key, value) in from {
                merge(into.entry(key).or_insert_with(|| value.clone()), value);
            }
        }
        (Value::Array(into), Value::Array(from)) => {
            for item in from {
                if !into.contains(item) {
                    into.push(item.clone());
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inlined_enums_options_and_tuples_keep_their_constraints() {
        let mut schemas = Schemas::default();
        schemas.add::<aedile_control::Status>();
        let fields = &schemas.into_json()["Status"]["properties"];
        assert_eq!(fields["role"]["type"], "string");
        assert_eq!(fields["undelete_window"]["type"], json!(["object", "null"]));
        assert_eq!(fields["undelete_window"]["additionalProperties"], false);
        assert_eq!(fields["parked_reasons"]["items"]["minItems"], 2);
    }

    #[test]
    fn an_optional_enum_accepts_null() {
        let mut schema = json!({"oneOf": [{"type": "null"}, {"type": "string", "enum": ["a"]}]});
        normalize(&mut schema);
        assert_eq!(schema["enum"], json!(["a", null]));
    }

    #[test]
    fn a_struct_with_a_flattened_enum_becomes_one_closed_object() {
        let mut schemas = Schemas::default();
        schemas.add::<aedile_control::JobReport>();
        let wanted = &schemas.into_json()["Wanted"];
        assert_eq!(wanted["additionalProperties"], false);
        assert_eq!(
            wanted["required"],
            json!(["state", "number", "digest", "version"])
        );
        assert_eq!(wanted["properties"]["tries"]["type"], "integer");
        let states = wanted["properties"]["state"]["enum"].as_array().unwrap();
        assert!(states.contains(&json!("running")) && states.contains(&json!("canary")));
    }
}
