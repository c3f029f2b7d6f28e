//! OpenAPI schemas of fields whose Rust types do not describe their JSON form exactly.

use utoipa::PartialSchema as _;
use utoipa::openapi::{ObjectBuilder, OneOfBuilder, Type};

use super::outcome::RunOutcome;

fn string_enum(description: &str, values: &[&str]) -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(values.iter().copied()))
        .description(Some(description))
}

pub(crate) fn tick_outcome() -> ObjectBuilder {
    let values = RunOutcome::OF_TICKS.map(RunOutcome::as_str);
    string_enum("How the tick ended.", &values)
}

pub(crate) fn term_state() -> ObjectBuilder {
    let values = [
        "leads",
        "frozen",
        "stopped",
        "stepped-down",
        "unfit",
        "lost",
        "unreachable",
        "wrong-role",
        "unfrozen",
        "ran-out",
        "silent",
    ];
    string_enum(
        "`leads` or `frozen` while the term lasts; otherwise why it ended.",
        &values,
    )
}

pub(crate) fn object_kind() -> ObjectBuilder {
    string_enum("The kind of object.", &["stream-set", "stream"])
}

pub(crate) fn mark_operation() -> ObjectBuilder {
    string_enum(
        "The mark's operation.",
        &["Delete", "KeepData", "DeepDelete"],
    )
}

pub(crate) fn parked_operation() -> ObjectBuilder {
    let values = ["delete", "deep-delete", "keep-data", "none"];
    string_enum("The mark's operation; `none` if the mark is gone.", &values)
}

/// A module reference: either the embedded module or a stored one.
pub(crate) fn module_ref() -> OneOfBuilder {
    let always_true = ObjectBuilder::new()
        .schema_type(Type::Boolean)
        .enum_values(Some([true]));
    let embedded = ObjectBuilder::new()
        .description(Some("The module built into each node's binary."))
        .property("embedded", always_true)
        .required("embedded");
    let stored = ObjectBuilder::new()
        .description(Some("A deployed module."))
        .property("digest", String::schema())
        .required("digest")
        .property("size", u64::schema())
        .required("size")
        .property("signature", String::schema())
        .property("source", String::schema());
    OneOfBuilder::new().item(embedded).item(stored)
}

/// The levels of the lines in a run's history.
pub(crate) fn log_levels() -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::String)
        .enum_values(Some(["info", "warn", "error"]))
}
