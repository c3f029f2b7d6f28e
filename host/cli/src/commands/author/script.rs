//! Gives a script to its interpreter, for `aedile plugin dev`.
//!
//! The interpreter's configuration is `{"source": …, "config": TEXT}`, of which the script sees
//! only `TEXT`. Validating one without `config` just loads the source: an error is the author's,
//! and a trap means that only a full build can tell.

use aedile_engine::{Engine, Grants};
use anyhow::{Context as _, bail};
use serde_json::{Map, json};

use super::environment::{self, Plugin};
use crate::commands;
use crate::config::Config;
use crate::project::development::Script;

/// Every tick compiles the source again, so beyond this a full build is faster.
const MAX_BYTES: usize = 512 << 10;

pub(super) enum Loaded {
    Ready(Box<Plugin>),
    NeedsFullBuild { reason: String },
}

/// Holds the latest interpreter, because the engine unloads a large module that nobody uses.
#[derive(Default)]
pub(super) struct Loader(Option<aedile_engine::Plugin>);

impl Loader {
    /// The interpreter, with the project's settings and the script.
    pub(super) async fn load(
        &mut self,
        config: &Config,

        engine: &Engine,
        script: &Script,
    ) -> anyhow::Result<Loaded> {
        let bytes = commands::plugin::bytes(&script.interpreter)?;
        let mut plugin = environment::plugin_from(config, engine, &script.module, bytes.clone())?;
        let settings = &mut plugin.subject.settings;
        settings.config = Map::from_iter([
            ("source".to_owned(), json!(script.source)),
            (
                "config".to_owned(),
                json!(settings.config_value().to_string()),
            ),
        ]);
        let limit = MAX_BYTES.min(settings.limits.applied().host_call_bytes);
        if settings.config_value().to_string().len() > limit {
            let reason = format!("the source and its configuration exceed {limit} bytes");
            return Ok(Loaded::NeedsFullBuild { reason });
        }
        // The test checks the grants. A validation can use none of them.
        let interpreter = engine.load(bytes, &Grants::all()).await;
        let interpreter = interpreter.context("the interpreter cannot be loaded")?;
        let interpreter = self.0.insert(interpreter);
        let source = json!({"source": script.source}).to_string();
        match interpreter
            .validate_config(&source, &settings.limits.applied())
            .await
        {
            Ok(Ok(())) => Ok(Loaded::Ready(Box::new(plugin))),
            Ok(Err(error)) => bail!("the source cannot be loaded: {error}"),
            Err(end) => {
                let reason = format!("the source does not load in the interpreter: {end}");
                Ok(Loaded::NeedsFullBuild { reason })
            }
        }
    }
}
