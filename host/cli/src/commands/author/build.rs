//! `aedile plugin build` and `aedile plugin dev`.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aedile_engine::Engine;
use aedile_ops::format;
use aedile_runtime::source::SettingsFile;
use anyhow::Context as _;
use serde_json::json;

use super::script::{Loaded, Loader};
use super::{environment, test};
use crate::args::Scratch;
use crate::commands::{self, settings_file, supply};
use crate::config::{Config, ConfigError};
use crate::exit::Exit;
use crate::output::style::Style;
use crate::project::development::Built;
use crate::project::files::Snapshot;
use crate::project::{BuildError, Project, sdk};
use crate::{output, settings, signals};

/// How often `dev` looks for changes, and how long they must have stopped before it builds.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Builds a project and validates its module's interface and manifest.
pub(crate) async fn build(config: &Config, directory: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let project = Project::open(directory)?;
    let module = project.build().await?;
    let inspection = supply::inspect(&supply::read(&module)?)
        .with_context(|| format!("{} is refused", module.display()))?;
    let (name, version) = (&inspection.manifest.name, &inspection.manifest.version);
    if json {
        output::json(&json!({
            "name": name,
            "version": version,
            "language": project.language,
            "module": module.to_string_lossy(),
            "digest": inspection.digest,
            "bytes": inspection.size,
        }))?;
    } else {
        let (path, size) = (module.display(), format::bytes(inspection.size as u64));
        let built = Style::stdout().good("built");
        output::line(&format!("{built} {name} {version}: {path} ({size})"));
    }
    Ok(Exit::Ok)
}

/// Builds a module that `plugin dev` has left out, for a command that needs it.
pub(crate) async fn build_deferred(module: &Path) -> anyhow::Result<Exit> {
    if let Some(project) = Project::of_deferred(module) {
        tracing::warn!(
            "building {}, which `plugin dev` has left out",
            module.display()
        );
        project.build().await?;
    }
    Ok(Exit::Ok)
}

/// Builds and tests a project after every change, until a signal arrives.
pub(crate) async fn dev(config: &Config, scratch: &Scratch, path: &Path) -> anyhow::Result<Exit> {
    let mut session = Session {
        config,
        scratch,
        project: Project::open(path)?,
        engine: environment::engine(config, &commands::clock())?,
        built: None,
        loader: Loader::default(),
    };
    let stop = signals::stop_token()?;
    let ended = stop.run_until_cancelled(session.watch()).await;
    ended.transpose().map(|_| Exit::Ok)
}

struct Session<'a> {
    config: &'a Config,
    scratch: &'a Scratch,
    project: Project,
    engine: Arc<Engine>,
    /// The latest build, while it is up to date.
    built: Option<Built>,
    loader: Loader,
}

impl Session<'_> {
    async fn watch(&mut self) -> anyhow::Result<()> {
        let (root, clock) = (self.project.root.clone(), commands::clock());
        let flags = [
            settings::SETTINGS,
            settings::EXPECT,
            settings::PLUGIN_CONFIG,
            settings::RECORDS,
            settings::RESPONSES,
            settings::TEST_SECRETS,
        ];
        let paths = flags.iter().filter_map(|flag| self.config.text(*flag));
        let inputs: Vec<_> = paths
            .filter_map(|path| std::path::absolute(path).ok())
            .collect();
        sdk::restore(&self.project)?;
        // Each snapshot precedes its build, so that a save during the build is not missed.
        let mut tested = Snapshot::sources(&root, &inputs);
        let mut result = self.build_and_test().await;
        if result.as_ref().is_err_and(is_setup_error) {
            return result.map(drop);
        }
        while self.report(result)? {
            let mut latest = Snapshot::sources(&root, &inputs);
            loop {
                clock.sleep(POLL_INTERVAL).await;
                let previous = std::mem::replace(&mut latest, Snapshot::sources(&root, &inputs));
                if latest == previous && latest != tested {
                    break;
                }
            }
            let file = self.settings_file().map(|file| file.path);
            let test_input = |path: &PathBuf| inputs.contains(path) || file.as_ref() == Some(path);
            if !latest.changed_since(&tested).iter().all(test_input) {
                self.built = None;
            }
            tested = latest;
            result = self.build_and_test().await;
        }
        Ok(())
    }

    fn settings_file(&self) -> Option<SettingsFile> {
        settings_file::find(self.config, self.built.as_ref()?.module())
    }

    async fn build_and_test(&mut self) -> anyhow::Result<test::Tested> {
        let (config, scratch, engine) = (self.config, self.scratch, self.engine.clone());
        let built = match self.built.take().filter(Built::exists) {
            Some(built) => built,
            None => self.project.develop().await?,
        };
        let built = self.built.insert(built);
        if let Built::Script(script) = built {
            match self.loader.load(config, &engine, script).await? {
                Loaded::Ready(plugin) => {
                    return test::run_job(config, scratch, engine, *plugin, &script.module).await;
                }
                Loaded::NeedsFullBuild { reason } => {
                    tracing::warn!("building the whole module: {reason}");
                    *built = Built::Module(self.project.build().await?);
                }
            }
        }
        test::run(config, scratch, engine, built.module()).await
    }

    /// Prints one result. Returns `false` once the output is closed.
    fn report(&self, result: anyhow::Result<test::Tested>) -> anyhow::Result<bool> {
        if self.config.switch(settings::JSON)? {
            let document = match result {
                Ok(tested) => tested.json(),
                Err(error) => {
                    let error = aedile_ops::describe(&*error);
                    json!({"passed": false, "error": output::diagnostic(&error)})
                }
            };
            return Ok(output::follow(&document.to_string()));
        }
        match &result {
            Ok(tested) => test::print(self.config, tested)?,
            Err(error) => crate::report(error),
        }
        if let (Ok(_), Some(built)) = (&result, &self.built)
            && !built.module().exists()
        {
            output::line("run `aedile plugin build` for a module to deploy");
        }
        let verdict = if result.is_ok_and(|tested| tested.passed()) {
            Style::stdout().good("passed")
        } else {
            Style::stdout().bad("failed")
        };
        let line = format!("{verdict}; waiting for changes (Ctrl-C to stop)\n");
        Ok(output::follow(&line))
    }
}

/// Whether the fix is another command line or toolchain, rather than an edit to the project.
fn is_setup_error(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(BuildError::Toolchain { .. }))
        || matches!(
            error.downcast_ref(),
            Some(
                ConfigError::Missing { .. }
                    | ConfigError::NoCluster { .. }
                    | ConfigError::Value { .. }
            )
        )
}
