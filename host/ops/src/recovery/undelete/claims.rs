//! Lets concurrent undeletes agree on one copy of a stream, and on one name for it.
//!
//! Not every dialect can replace a value conditionally. So claims are numbered keys, each written
//! only if it is absent. The first that has not become void is in force.

use aedile_log::Log;
use aedile_state::{Command, Registry, State, StreamId, Value};

use crate::Error;
use crate::recovery::online::propose;

/// The claims to one thing.
struct Claims<V> {
    prefix: String,
    is_void: V,
}

impl<V: Fn(&State, &str) -> bool> Claims<V> {
    /// The claim in force, or else the key for the next one.
    fn current<'a>(&self, state: &'a State) -> Result<&'a str, String> {
        let mut number = 0;
        loop {
            let key = format!("{}/{number}", self.prefix);
            match state.kv_get(&key).map(str::from_utf8) {
                None => return Err(key),
                Some(Ok(claim)) if !(self.is_void)(state, claim) => return Ok(claim),
                Some(_) => number += 1,
            }
        }
    }

    /// Returns the claim in force, which is `own` unless another was first.
    async fn claim(&self, log: &Log, own: &str) -> Result<String, Error> {
        let key = match self.current(&log.view().state) {
            Ok(claim) => return Ok(claim.to_owned()),
            Err(key) => key,
        };
        let value = own.into();
        match propose(log, vec![Command::PutKvIfAbsent { key, value }])
            .await?
            .pop()
        {
            Some(Value::Bytes(Some(claim))) => Ok(String::from_utf8_lossy(&claim).into_owned()),
            _ => Err(unreadable()),
        }
    }
}

fn unreadable() -> Error {
    Error::Precondition("the log has no usable claim; repeat the command to continue".to_owned())
}

/// A claim to be the copy is void once that stream has been deleted too.
fn copies(deleted: StreamId) -> Claims<impl Fn(&State, &str) -> bool> {
    Claims {
        prefix: format!("aedile/undelete/{deleted}/copy"),
        is_void: |state: &State, claim: &str| {
            let stream = claim.parse().ok().and_then(|id| state.stream(StreamId(id)));
            stream.is_none()
        },
    }
}

/// The stream that has been chosen as the copy of a deleted one.
pub(super) fn chosen_copy(state: &State, deleted: StreamId) -> Option<StreamId> {
    let claim = copies(deleted).current(state).ok()?;
    claim.parse().ok().map(StreamId)
}

/// Proposes a complete copy, and returns the chosen one.
pub(super) async fn copy(log: &Log, deleted: StreamId, own: StreamId) -> Result<StreamId, Error> {
    let chosen = copies(deleted).claim(log, &own.to_string()).await?;
    chosen.parse().map(StreamId).map_err(|_| unreadable())
}

/// Whether a name leads to a stream.
pub(super) fn leads_to(state: &State, name: &str, stream: StreamId) -> bool {
    Registry::of(state).streams(name).contains(&stream)
}

/// Proposes a name for a copy, and returns the chosen one. A claim is void if another stream has
/// taken its name.
pub(super) async fn name(log: &Log, copy: StreamId, own: &str) -> Result<String, Error> {
    let names = Claims {
        prefix: format!("aedile/undelete/{copy}/name"),
        is_void: |state: &State, name: &str| {
            Registry::contains(state, name) && !leads_to(state, name, copy)
        },
    };
    names.claim(log, own).await
}
