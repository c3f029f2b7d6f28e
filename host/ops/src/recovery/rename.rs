//! Gives a recovered stream its name and content type.

use aedile_log::Log;
use aedile_state::internal::names::{self, RECOVERED_PREFIX};
use aedile_state::{Command, Registry, Value};
use serde::Serialize;

use super::online::{CATCH_UP, check_name, propose};
use crate::{Cluster, Error};

const CONTENT_TYPE_BYTES: usize = 255;

/// A request to rename a stream that a restore has named `/recovered/<id>`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Rename {
    /// Its present name, or its id.
    pub from: String,
    /// Its new name.
    pub to: String,
    /// Its content type. By default it is unchanged.
    pub content_type: Option<String>,
    /// Rename it. Otherwise the request is only checked.
    pub write: bool,
}

impl Rename {
    /// A request that only checks.
    pub fn new(from: &str, to: &str) -> Self {
        Self {
            from: from.to_owned(),
            to: to.to_owned(),
            content_type: None,
            write: false,
        }
    }
}

/// The result of a rename or of its preview.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct Renamed {
    /// The old name.
    pub from: String,
    /// The new name.
    pub to: String,
    /// Whether this is more than a preview.
    pub written: bool,
}

impl Cluster {
    /// Renames a recovered stream. It is safe to interrupt and to repeat.
    ///
    /// # Errors
    /// The stream is not a recovered one, the name is invalid or in use, or the database fails.
    pub async fn rename(&self, request: &Rename) -> Result<Renamed, Error> {
        let from = match request.from.trim_start_matches("stream:").parse::<u64>() {
            Ok(id) => format!("{RECOVERED_PREFIX}{id}"),
            Err(_) => format!("/{}", request.from.trim_start_matches('/')),
        };
        let to = check_name(&request.to).map_err(Error::Invalid)?;
        let is_valid = |it: &str| {
            it.contains('/')
                && it.len() <= CONTENT_TYPE_BYTES
                && it.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        };
        if !request.content_type.as_deref().is_none_or(is_valid) {
            return Err(Error::setting("content-type")(
                "write a media type, such as application/json".to_owned(),
            ));
        }
        let log = self.open_log().await?;
        let result = Box::pin(rename(&log, &from, &to, request)).await;
        log.close().await;
        result.map(|()| Renamed {
            from,
            to,
            written: request.write,
        })
    }
}

async fn rename(log: &Log, from: &str, to: &str, request: &Rename) -> Result<(), Error> {
    let refuse = |reason: String| {
        Error::Precondition(format!("cannot rename `{}`: {reason}", from.escape_debug()))
    };
    let in_use = || refuse(format!("the name `{to}` is in use"));
    if !from.starts_with(RECOVERED_PREFIX) {
        return Err(refuse(format!(
            "only the streams below {RECOVERED_PREFIX} can be renamed"
        )));
    }
    let state = log.catch_up(CATCH_UP).await?.state.clone();
    let old = names::records_of(&state, from);
    let Some((old_key, _)) = old.last().cloned() else {
        return Err(refuse("no stream has that name".to_owned()));
    };
    let mut records = names::renamed(old, to, request.content_type.as_deref()).map_err(refuse)?;
    let (key, value) = records.pop().unwrap_or_default();
    // An interrupted attempt has left the same record.
    if key == old_key || Registry::contains(&state, to) && state.kv_get(&key) != Some(&value[..]) {
        return Err(in_use());
    }
    if !request.write {
        return Ok(());
    }
    let claim = Command::PutKvIfAbsent {
        key,
        value: value.clone(),
    };
    if propose(log, vec![claim]).await? != [Value::Bytes(Some(value))] {
        return Err(in_use());
    }
    let mut commands = Vec::from_iter(
        records
            .into_iter()
            .map(|(key, value)| Command::PutKv { key, value }),
    );
    commands.push(Command::DeleteKv { key: old_key });
    propose(log, commands).await.map(drop)
}
