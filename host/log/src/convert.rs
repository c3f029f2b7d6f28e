//! Converts a log on which no PicoMQ node has started to another dialect.

use aedile_clock::SharedClock;
use aedile_state::{Action, Command, Dialect, Entry, State, codec};

use crate::proposer::{is_nonce, nonce};
use crate::sender::Encoding;
use crate::store::{self, Access, SqlBackend};
use crate::{LogError, LogOptions, MetaUrl};

/// Atomically rewrites a log that holds only Aedile's own key writes in `dialect`, and
/// returns the number of keys. No other client may have the log open.
///
/// # Errors
/// [`LogError::NotConvertible`] if the log holds anything else, or a database error.
pub async fn convert(
    url: &MetaUrl,
    dialect: Dialect,
    clock: &SharedClock,
) -> Result<usize, LogError> {
    let store = store::connect(url, Access::Write, &LogOptions::default(), clock).await?;
    let converted = rewrite(store.as_ref(), dialect, clock).await;
    store.close().await;
    converted
}

async fn rewrite(
    store: &dyn SqlBackend,
    dialect: Dialect,
    clock: &SharedClock,
) -> Result<usize, LogError> {
    let (last, state) = replay(store).await?;
    let puts = state.kv_scan("", None).map(|(key, value)| Command::PutKv {
        key: key.to_owned(),
        value: value.to_vec(),
    });
    let payload = Encoding::choose(&State::in_dialect(dialect), None)?
        .row(puts.chain([nonce(clock)]).collect())
        .map_err(|error| LogError::NotConvertible(error.to_string()))?;
    store.collapse(last, payload).await?;
    if store.tip().await?.last() != last {
        return Err(LogError::NotConvertible(
            "a row was appended meanwhile; stop all writers and convert again".to_owned(),
        ));
    }
    Ok(state.counts().keys)
}

/// The last index and the keys. Rows may differ in dialect, so that converting again
/// repairs a conversion that raced with a writer.
async fn replay(store: &dyn SqlBackend) -> Result<(u64, State), LogError> {
    let mut last = 0;
    let mut state = State::in_dialect(Dialect::NEWEST);
    loop {
        let fetch = store.fetch(last + 1, LogOptions::default().fetch).await?;
        if fetch.snapshot.is_some() {
            return Err(LogError::NotConvertible("it has a snapshot".to_owned()));
        }
        if fetch.rows.is_empty() {
            return Ok((last, state));
        }
        for (found, payload) in fetch.rows {
            last += 1;
            if found != last {
                return Err(LogError::Gap {
                    expected: last,
                    found,
                });
            }
            let mut readings = Dialect::ALL
                .iter()
                .filter_map(|&dialect| codec::decode_row(dialect, &payload).ok());
            let entries = readings
                .find(|entries| is_own_row(entries))
                .ok_or_else(|| {
                    LogError::NotConvertible(format!(
                        "row {found} is not one of Aedile's own key writes"
                    ))
                })?;
            for entry in &entries {
                let _ = state.apply_entry(entry);
            }
        }
    }
}

fn is_own_row(entries: &[Entry]) -> bool {
    let own = |entry: &Entry| match &entry.action {
        Action::Common(
            Command::PutKv { .. } | Command::PutKvIfAbsent { .. } | Command::DeleteKv { .. },
        ) => true,
        Action::RegisterNode(node) => node.slots == 0 && node.http_address.is_empty(),
        Action::FenceNode { target, .. } => entry.sender == Some(*target),
        _ => false,
    };
    entries.is_empty() || (entries.iter().any(is_nonce) && entries.iter().all(own))
}
