//! A module that is to be deployed, tried before anything is written.

use std::sync::Arc;

use super::Plan;
use super::run::{DryRun, PlanParts, close, control};
use crate::model::error::RuntimeError;
use crate::model::options::RuntimeOptions;
use crate::model::settings::PluginSettings;
use crate::scheduler::{Went, tick};
use crate::source::{GrantSource, load};

/// A module and the settings that it is to run with.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// The module's bytes.
    pub bytes: Arc<[u8]>,
    /// Its settings. For the trial it has the grants that its manifest wants,
    /// whatever stands here: a dry run changes nothing.
    pub settings: PluginSettings,
}

/// Why a candidate is not fit to be deployed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TrialError {
    /// It does not load, or refuses its configuration.
    #[error("{0}")]
    Refused(String),
    /// Its first tick fails.
    #[error("its first tick fails, in a dry run on the state of this moment: {0}")]
    Tick(String),
    /// The trial could not be made.
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
}

/// Load a module as a node would, have it check its configuration, and run one
/// tick on the state of this moment. Writes nothing; tells what the tick would
/// do.
///
/// # Errors
/// It is refused, its tick fails, or database or store cannot be read.
pub async fn try_out(
    candidate: Candidate,
    options: &RuntimeOptions,
    parts: PlanParts,
) -> Result<Plan, TrialError> {
    let PlanParts {
        clock,
        engine,
        reader,
        store,
    } = parts;
    let reader = Arc::new(reader);
    let tried = async {
        options.validate()?;
        let settings = PluginSettings {
            enabled: true,
            ..candidate.settings
        };
        let origin = "a trial".to_owned();
        let loaded = load(
            &engine,
            candidate.bytes,
            settings,
            GrantSource::Builtin,
            origin,
        )
        .await
        .map_err(|unfit| TrialError::Refused(unfit.text))?;
        let view = reader.view().await.map_err(RuntimeError::Log)?;
        let services = crate::backend::services::Services::default();
        let run = DryRun::begin(view, options, &services, clock, &reader, store).await?;
        let ticked = tick(&run.guards, &loaded, &run.identity, control()).await;
        if ticked.end.failure.is_some() {
            return Err(TrialError::Tick(ticked.end.text));
        }
        let went = Went {
            loaded,
            ticks: 1,
            failure: None,
        };
        Ok(run.end(&[went]))
    }
    .await;
    close(reader).await;
    tried
}
