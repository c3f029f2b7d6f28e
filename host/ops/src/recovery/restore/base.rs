//! Chooses the state from which a restore starts.

use aedile_log::View;
use aedile_runtime::internal::generation;
use aedile_state::{Dialect, State};
use aedile_storage::Store;

use super::report::Base;
use super::survey::Survey;
use crate::Error;
use crate::recovery::Progress;
use crate::recovery::archive::{Unusable, replay};

/// The newest valid chain, or the database if that is newer, or an empty state.
pub(super) async fn choose(
    store: &Store,
    survey: &mut Survey,
    database: Option<&View>,
    dialect: Option<Dialect>,
    progress: &Progress,
) -> Result<(State, Base), Error> {
    // Without nodes, it has nothing of PicoMQ's.
    let database = database.filter(|view| view.state.counts().nodes > 0);
    let covers =
        |position| database.is_some_and(|view| (generation(&view.state), view.index) >= position);
    let known = database
        .filter(|view| !view.state.is_ambiguous())
        .map(|view| view.state.dialect());
    let mut foreign = None;
    for chain in survey.chains.iter().rev() {
        if chain
            .tip()
            .is_some_and(|tip| covers((chain.generation, tip.last)))
        {
            break;
        }
        progress.set("replaying the archive");
        let replay = match replay(store, chain, dialect.or(known), |_| {}).await? {
            Ok(replay) => replay,
            Err(Unusable::Dialect(reason)) => return Err(Error::Precondition(reason)),
            Err(Unusable::Damaged(reason)) => {
                survey.warnings.push(format!(
                    "the chain {} was skipped: {reason}",
                    chain.name.escape_debug()
                ));
                continue;
            }
        };
        if let Some(reason) = survey.contradiction(&replay.state, replay.time) {
            let text = format!(
                "the chain {} belongs to another cluster: {reason}",
                chain.name.escape_debug()
            );
            survey.warnings.push(text.clone());
            foreign = Some(text);
            continue;
        }
        survey.warnings.extend(
            replay
                .damage
                .map(|reason| format!("the replay ended at row {}: {reason}", replay.index)),
        );
        if covers((chain.generation, replay.index)) {
            break;
        }
        let earlier = database.filter(|view| generation(&view.state) == chain.generation);
        if let Some(section) =
            earlier.and_then(|view| view.state.first_contradiction(&replay.state))
        {
            return Err(Error::Unsafe(format!(
                "the archive does not continue this database (its {section} differ). It is another cluster's, \
                 or PicoMQ has written to the database since; restore into an empty database"
            )));
        }
        if replay.ambiguous {
            return Err(ambiguous());
        }
        let base = Base::Archive {
            chain: chain.name.clone(),
            index: replay.index,
            time: replay.time,
        };
        return Ok((replay.state, base));
    }
    match (database, foreign, dialect) {
        (Some(view), ..) => match survey.contradiction(&view.state, 0) {
            Some(reason) => Err(Error::Unsafe(format!(
                "the database belongs to another cluster or store: {reason}"
            ))),
            None if !view.state.is_ambiguous() => {
                Ok((view.state.clone(), Base::Database { index: view.index }))
            }
            None => Ok((
                view.state.under(dialect.ok_or_else(ambiguous)?),
                Base::Database { index: view.index },
            )),
        },
        (None, Some(reason), _) => Err(Error::Unsafe(format!(
            "{reason}. Correct --storage, or move `aedile/backup/` away to restore from the objects alone"
        ))),
        (None, None, _) if survey.objects.is_empty() && survey.wal.is_empty() => Err(
            Error::Unsafe("the store has no archive and no data; correct --storage".to_owned()),
        ),
        (None, None, Some(dialect)) => Ok((State::in_dialect(dialect), Base::Bucket)),
        (None, None, None) => Err(Error::Precondition(format!(
            "there is no usable archive, so pass --dialect: kafka for PicoMQ 0.1.0 and 0.1.1, retention for later releases{}",
            survey
                .warnings
                .iter()
                .map(|warning| format!("; {warning}"))
                .collect::<String>()
        ))),
    }
}

fn ambiguous() -> Error {
    let text = "the log fits both proposer and retention, so pass --dialect; PicoMQ 0.1.2 and later use retention";
    Error::Precondition(text.to_owned())
}
