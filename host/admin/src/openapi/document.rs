//! Generates the OpenAPI document from the route table and the request and response types.

use serde_json::{Value, json};
use utoipa::openapi::path::{Parameter, ParameterIn};
use utoipa::{IntoParams, PartialSchema as _, ToSchema};

use super::schemas::{self, Schemas};
use crate::options::AdminOptions;
use crate::response::Problem;

const JSON: &str = "application/json";

/// Shared error responses: name, status and description.
const ERRORS: [(&str, u16, &str); 12] = [
    ("BadBody", 400, "The body or a parameter is invalid."),
    ("BadParameter", 400, "A parameter is invalid."),
    ("Token", 401, "The token is missing or invalid."),
    (
        "Forbidden",
        403,
        "The origin or host is not allowed, or the node has no admin token.",
    ),
    ("Unknown", 404, "Not found; `near` lists similar names."),
    ("Conflict", 409, "The request conflicts with current state."),
    ("TooLarge", 413, "The request is too large."),
    ("NotJson", 415, "The content type is not JSON."),
    ("Unfit", 422, "The module or its settings were rejected."),
    ("TooOften", 429, "The rate limit was exceeded."),
    (
        "Busy",
        503,
        "The node is overloaded or a dependency is unavailable.",
    ),
    ("Late", 504, "The request timed out."),
];

/// Registers a type's schema and returns a reference to it.
type SchemaFn = fn(&mut Schemas) -> Value;

/// The documentation of one route.
pub(crate) struct Operation {
    id: &'static str,
    summary: &'static str,
    query: fn() -> Vec<Parameter>,
    request: Option<SchemaFn>,
    content_type: &'static str,
    response: SchemaFn,
    /// Statuses whose body is `response` rather than a [`Problem`].
    results: Vec<(u16, &'static str)>,
    /// Error statuses beyond those of the middleware and the extractors.
    errors: &'static [u16],
}

impl Operation {
    /// An operation that responds with text.
    pub(crate) fn text(
        id: &'static str,
        summary: &'static str,
        content_type: &'static str,
    ) -> Self {
        Self {
            id,
            summary,
            query: Vec::new,
            request: None,
            content_type,
            response: |_| json!(String::schema()),
            results: vec![(200, "Success.")],
            errors: &[],
        }
    }

    /// An operation that responds with a free-form JSON object.
    pub(crate) fn object(id: &'static str, summary: &'static str) -> Self {
        Self {
            response: |_| json!({"type": "object"}),
            ..Self::text(id, summary, JSON)
        }
    }

    /// A GET operation that responds with `R`.
    pub(crate) fn get<R: ToSchema>(id: &'static str, summary: &'static str) -> Self {
        Self {
            response: Schemas::add::<R>,
            ..Self::object(id, summary)
        }
    }

    /// A POST operation that takes the body `B` and responds with `R`.
    pub(crate) fn post<B: ToSchema, R: ToSchema>(id: &'static str, summary: &'static str) -> Self {
        Self {
            request: Some(Schemas::add::<B>),
            ..Self::get::<R>(id, summary)
        }
    }

    pub(crate) fn query<Q: IntoParams>(mut self) -> Self {
        self.query = || Q::into_params(|| Some(ParameterIn::Query));
        self
    }

    pub(crate) fn errors(self, errors: &'static [u16]) -> Self {
        Self { errors, ..self }
    }

    /// Adds a status that has the same body as a success.
    pub(crate) fn or_status(mut self, status: u16, description: &'static str) -> Self {
        self.results.push((status, description));
        self
    }

    pub(crate) fn is_post(&self) -> bool {
        self.request.is_some()
    }

    fn describe(&self, path: &str, schemas: &mut Schemas) -> Value {
        let mut operation = json!({"operationId": self.id, "summary": self.summary});
        let mut parameters: Vec<Value> = path.split('/').filter_map(path_parameter).collect();
        parameters.extend((self.query)().iter().map(|parameter| json!(parameter)));
        for (name, status, _) in ERRORS {
            let applies = match name {
                "BadBody" | "NotJson" => self.is_post(),
                "BadParameter" => !self.is_post() && !parameters.is_empty(),
                "TooOften" => !crate::middleware::is_unlimited(path),
                "Unknown" | "Conflict" | "Unfit" => self.errors.contains(&status),
                _ => true,
            };
            if applies {
                let reference = format!("#/components/responses/{name}");
                operation["responses"][status.to_string()] = json!({"$ref": reference});
            }
        }
        let content = json!({self.content_type: {"schema": (self.response)(schemas)}});
        for (status, description) in &self.results {
            operation["responses"][status.to_string()] =
                json!({"description": description, "content": content});
        }
        if let Some(request) = self.request {
            let content = json!({JSON: {"schema": request(schemas)}});
            operation["requestBody"] = json!({"required": true, "content": content});
            operation["security"] = json!([{"token": []}]);
        }
        for parameter in &mut parameters {
            schemas::normalize(&mut parameter["schema"]);
        }
        if !parameters.is_empty() {
            operation["parameters"] = parameters.into();
        }
        operation
    }
}

/// Describes a path segment of the form `{name}`.
fn path_parameter(segment: &str) -> Option<Value> {
    let name = segment.strip_prefix('{')?.strip_suffix('}')?;
    let text = match name {
        "object" => "The object ID.",
        "run" => "The run ID, as listed by /api/v1/runs.",
        "request" => "The ID of a requested run.",
        "target" => {
            "An object ID (`46`), a stream ID (`stream:7`) or a percent-encoded stream name \
             (`stream:%2Forders`)."
        }
        _ => &format!("The {name} name."),
    };
    let schema = match name {
        "object" => u64::schema(),
        _ => String::schema(),
    };
    Some(
        json!({"name": name, "in": "path", "required": true, "description": text, "schema": schema}),
    )
}

/// Generates the document for these paths.
pub(crate) fn document(routes: impl Iterator<Item = (&'static str, Operation)>) -> String {
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Aedile admin API",
            "version": "1",
            "description": "Inspect and control an Aedile cluster. Changes go through the \
                            metadata log, so you can send them to any node. GET requests are \
                            served from memory and do not query the database.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": format!("http://{}", AdminOptions::default().listen)}],
        "security": [{}, {"token": []}],
        "components": {"securitySchemes": {"token": {
            "type": "http",
            "scheme": "bearer",
            "description": "The admin token (--admin-token-file). POST requests always require \
                            it. If the node has one, so do plugins, their revisions and the log \
                            of a run. On a non-loopback address, so does everything but the probes.",
        }}},
    });
    let mut schemas = Schemas::default();
    for (path, operation) in routes {
        let method = if operation.is_post() { "post" } else { "get" };
        document["paths"][path][method] = operation.describe(path, &mut schemas);
    }
    let problem = json!({JSON: {"schema": schemas.add::<Problem>()}});
    for (name, _, description) in ERRORS {
        document["components"]["responses"][name] =
            json!({"description": description, "content": problem});
    }
    document["components"]["schemas"] = schemas.into_json();
    // The output must not depend on serde_json's `preserve_order` feature.
    document.sort_all_objects();
    format_json(&document, "\n") + "\n"
}

/// Indents large objects and keeps small ones on one line, for readable diffs.
fn format_json(value: &Value, newline: &str) -> String {
    let compact = value.to_string();
    let object = match value {
        Value::Object(object) if compact.len() > 200 => object,
        _ => return compact,
    };
    let inner = format!("{newline}  ");
    let entry = |(key, value): (&String, &Value)| {
        format!("{inner}{}: {}", json!(key), format_json(value, &inner))
    };
    let entries: Vec<String> = object.iter().map(entry).collect();
    format!("{{{}{newline}}}", entries.join(","))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_checked_in_document_is_current() {
        let generated = crate::generate_openapi();
        assert!(
            generated == crate::OPENAPI,
            "host/admin/openapi.json is out of date: run `make generated`"
        );
    }
}
