//! Validates responses against the OpenAPI document.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Mutex, OnceLock, PoisonError};

use aedile_admin::OPENAPI;
use boon::{Compiler, SchemaIndex, Schemas};
use serde_json::Value;

/// Base URI for resolving schema references. It is never fetched.
const DOCUMENT_URL: &str = "http://aedile.example/openapi.json";

/// The OpenAPI document with its compiled schemas.
pub struct Contract {
    document: Value,
    /// Compiled once; `indices` looks them up by reference.
    schemas: Schemas,
    indices: BTreeMap<String, SchemaIndex>,
    /// Responses validated so far, as `get /path 200`.
    seen: Mutex<BTreeSet<String>>,
}

impl fmt::Debug for Contract {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Contract").finish_non_exhaustive()
    }
}

impl Contract {
    /// The contract for the document that the listener serves.
    ///
    /// # Panics
    /// If the document is invalid.
    pub fn get() -> &'static Self {
        static CONTRACT: OnceLock<Contract> = OnceLock::new();
        CONTRACT.get_or_init(|| Self::new(serde_json::from_str(OPENAPI).expect("JSON")))
    }

    fn new(document: Value) -> Self {
        let mut schemas = Schemas::new();
        let mut compiler = Compiler::new();
        compiler
            .add_resource(DOCUMENT_URL, document.clone())
            .expect("the document can be used");
        let names = document["components"]["schemas"].as_object();
        let names = names.into_iter().flat_map(|schemas| schemas.keys());
        let indices = names
            .map(|name| {
                let reference = format!("#/components/schemas/{name}");
                let index = compiler
                    .compile(&format!("{DOCUMENT_URL}{reference}"), &mut schemas)
                    .unwrap_or_else(|error| panic!("{name}: {error:#}"));
                (reference, index)
            })
            .collect();
        Self {
            document,
            schemas,
            indices,
            seen: Mutex::default(),
        }
    }

    /// The parsed document.
    pub fn document(&self) -> &Value {
        &self.document
    }

    /// Responses validated so far, as `get /path 200`.
    pub fn seen(&self) -> BTreeSet<String> {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.clone()
    }

    /// Finds the path template that matches a request path.
    fn template(&self, path: &str) -> Option<&str> {
        let path = path.split('?').next().unwrap_or_default();
        let fits = |template: &str| {
            let (mut parts, mut given) = (template.split('/'), path.split('/'));
            loop {
                match (parts.next(), given.next()) {
                    (None, None) => return true,
                    (Some(part), Some(_)) if part.starts_with('{') => {}
                    (Some(part), Some(given)) if part == given => {}
                    _ => return false,
                }
            }
        };
        let paths = self.document["paths"].as_object()?;
        let exact = paths.keys().find(|known| *known == path);
        exact
            .or_else(|| paths.keys().find(|template| fits(template)))
            .map(String::as_str)
    }

    /// Validates a response.
    ///
    /// # Panics
    /// If the document does not describe it.
    pub fn check(&self, method: &str, path: &str, status: u16, kind: &str, body: &str) {
        let method = method.to_lowercase();
        let what = format!("{method} {path}: {status}");
        let Some(template) = self.template(path) else {
            // Dashboard files and unknown paths are not in the document.
            return;
        };
        let operation = &self.document["paths"][template][&method];
        if operation.is_null() {
            assert_eq!(status, 405, "{what}: the document has no such operation");
            return;
        }
        let mut answer = &operation["responses"][status.to_string()];
        if let Some(at) = answer["$ref"].as_str() {
            answer = self.at(at);
        }
        let kind = kind.split(';').next().unwrap_or_default();
        let schema = &answer["content"][kind]["schema"];
        assert!(
            schema.is_object(),
            "{what}: undocumented response of type {kind}: {body}"
        );
        if let Some(schema) = schema["$ref"].as_str() {
            let value = serde_json::from_str(body);
            let value = value.unwrap_or_else(|error| panic!("{what}: {error}: {body}"));
            self.validate(schema, &value)
                .unwrap_or_else(|error| panic!("{what}: {error:#}\n{body}"));
        }
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.insert(format!("{method} {template} {status}"));
    }

    /// Resolves a `$ref`.
    fn at(&self, reference: &str) -> &Value {
        let pointer = reference.strip_prefix('#').unwrap_or_default();
        let found = self.document.pointer(pointer);
        found.unwrap_or_else(|| panic!("{reference} is not in the document"))
    }

    /// Validate a value against a schema of the document.
    ///
    /// # Errors
    /// A description of the mismatch.
    ///
    /// # Panics
    /// If there is no such schema.
    pub fn validate(&self, schema: &str, value: &Value) -> Result<(), String> {
        self.schemas
            .validate(value, self.indices[schema])
            .map_err(|error| format!("{error:#}"))
    }
}
