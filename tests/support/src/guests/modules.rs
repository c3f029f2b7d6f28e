//! Small well-behaved or failing plugins for tests that deploy them.

use std::sync::Arc;

use aedile_storage::ModuleDigest;

/// A module to deploy.
#[derive(Clone, Debug)]
pub struct Module {
    /// The plugin's name.
    pub name: String,
    /// The plugin's version.
    pub version: String,
    /// The Wasm binary.
    pub bytes: Arc<[u8]>,
    /// The grants that the plugin requests.
    pub grants: Vec<String>,
}

impl Module {
    /// Builds a module that ticks every 100 ms, from guest source in the text format of
    /// this crate.
    pub fn of(name: &str, version: &str, grants: &[&str], text: &str) -> Self {
        Self::with_fields(name, version, grants, "", text)
    }

    /// The same with `idempotent` in its manifest.
    pub fn idempotent(name: &str, version: &str, grants: &[&str], text: &str) -> Self {
        Self::with_fields(name, version, grants, r#""idempotent":true,"#, text)
    }

    fn with_fields(name: &str, version: &str, grants: &[&str], fields: &str, text: &str) -> Self {
        let listed = grants
            .iter()
            .map(|grant| format!("\"{grant}\""))
            .collect::<Vec<_>>()
            .join(",");
        let manifest = format!(
            r#"{{"name":"{name}","version":"{version}","grants":[{listed}],{fields}"schedule":{{"interval":"100ms"}}}}"#
        );
        let text = format!(";; manifest: {manifest}\n{text}");
        Self {
            name: name.to_owned(),
            version: version.to_owned(),
            bytes: crate::guests::module(name, &text).into(),
            grants: grants.iter().map(|&grant| grant.to_owned()).collect(),
        }
    }

    /// A module that writes `value` to one of its own keys on each tick.
    pub fn noter(name: &str, version: &str, key: &str, value: &str) -> Self {
        Self::of(
            name,
            version,
            &["commands.put-kv"],
            &noter(name, key, value),
        )
    }

    /// A module that traps on each tick.
    pub fn trapping(name: &str, version: &str) -> Self {
        let trap = r#"(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (unreachable))"#;
        Self::of(name, version, &[], trap)
    }

    /// A module that logs `words` as an error and then traps, on each tick.
    pub fn dying(name: &str, version: &str, words: &str) -> Self {
        let text = format!(
            r#"(import "aedile:maintenance/logging@0.1.0" "log" (func $log (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{words}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $log (i32.const 3) (i32.const 0) (i32.const {})) (unreachable))"#,
            words.len()
        );
        Self::of(name, version, &[], &text)
    }

    /// A copy with the same behaviour but different bytes, and therefore a different digest.
    #[must_use]
    pub fn variant(&self, mark: &str) -> Self {
        let mut bytes = self.bytes.to_vec();
        let name = b"variant";
        let mut body = vec![name.len() as u8];
        body.extend_from_slice(name);
        body.extend_from_slice(mark.as_bytes());
        crate::guests::section(&mut bytes, 0, &body);
        Self {
            bytes: bytes.into(),
            ..self.clone()
        }
    }

    /// The module's digest.
    pub fn digest(&self) -> String {
        ModuleDigest::of(&self.bytes).to_string()
    }
}

/// The guest source for a tick that writes `value` to `key`.
pub fn noter(name: &str, key: &str, value: &str) -> String {
    let key = format!("aedile/kv/{name}/{key}");
    format!(
        r#"(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{key}")
(data (i32.const 512) "{value}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (i32.store (i32.const 768) (i32.const 0))
    (i32.store (i32.const 772) (i32.const {}))
    (i32.store (i32.const 776) (i32.const 512))
    (i32.store (i32.const 780) (i32.const {}))
    (call $put (i32.const 768) (i32.const 1) (i32.const 2048))
    (i32.const 1024))"#,
        key.len(),
        value.len()
    )
}
