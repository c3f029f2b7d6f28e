//! OpenAPI schemas of fields whose Rust types do not describe their JSON form exactly.

use utoipa::openapi::{ObjectBuilder, Type};

/// The schema of a string with a fixed set of values.
pub(crate) fn string_enum(values: &[&str]) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(values.iter().copied()))
}

/// The schema of a boolean that must be true.
pub(crate) fn always_true() -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::Boolean)
        .enum_values(Some([true]))
}
