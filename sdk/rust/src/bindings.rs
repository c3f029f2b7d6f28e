//! Bindings that `wit-bindgen` generates for the package `aedile:maintenance`.
//!
//! Plugins use the typed layer at the root of the crate; this module is public
//! because [`export!`](crate::export) refers to it from their crates.
#![allow(
    missing_docs,
    missing_debug_implementations,
    unreachable_pub,
    unsafe_code
)]

wit_bindgen::generate!({
    path: "wit",
    world: "plugin",
    pub_export_macro: true,
    export_macro_name: "export_component",
    default_bindings_module: "aedile_plugin::bindings",
    additional_derives: [PartialEq, Eq],
    // These hold floating-point numbers, which are not `Eq`.
    additional_derives_ignore: ["value", "result-set"],
    additional_type_attributes: {
        "aedile:maintenance/sql@0.1.0/value": [
            #[derive(PartialEq, serde::Serialize, serde::Deserialize)]
        ],
        "aedile:maintenance/sql@0.1.0/result-set": [#[derive(Default, PartialEq)]],
    },
    generate_unused_types: true,
});
