//! Describes one object that the catalog does not list, by the rules of the breakdown.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_state::{ObjectId, State};
use aedile_storage::{StorageError, Store};
use humantime::format_duration;

use super::ages;
use super::trash::possible_trash;
use crate::control::compat::require_confirmed;
use crate::guard::LinkIndex;
use crate::guard::usage::classify::{Class, Classifier, Object};
use crate::guard::usage::trash;

/// Says what an issued object is that is neither live, reserved nor marked, and what its deletion
/// waits for. `now` is the database's time, and `blocked` the leader's reason to delete no orphan.
/// Reads the live composites that are not recorded.
///
/// # Errors
/// The store cannot tell whether it has the object.
pub async fn describe_uncatalogued(
    (state, now): (&State, i64),
    store: &Store,
    id: ObjectId,
    (grace, blocked): (Duration, Option<&str>),
    clock: &SharedClock,
) -> Result<String, StorageError> {
    let Some(stored) = store.head(id.0).await? else {
        return Ok(
            "it is gone: it is not in the catalog, the destroyed queue or the store".to_owned(),
        );
    };
    let links = LinkIndex::of_record(store, state).await;
    let rules = Classifier::load(state.clone(), links, now, store, clock).await;
    let mut object = [Object {
        id,
        size: stored.size,
        class: rules.classify(id),
    }];
    rules.apply_stream_holds(&mut object).await;
    let origin = rules.links.origin(id).map(|(composite, _)| composite);
    let leaked = |fate: &str| {
        let composite = origin.unwrap_or(id);
        format!("it is a part of the destroyed composite {composite}; {fate}")
    };
    Ok(match object[0].class {
        Class::Trash { until } if origin.is_none() => format!(
            "nothing refers to it, but the record of composites was damaged, so it may be a part \
             in the trash until {}",
            trash::time(until)
        ),
        Class::Trash { until } => {
            leaked(&format!("the trash keeps it until {}", trash::time(until)))
        }
        Class::Orphan if origin.is_some() => {
            leaked("the plugin `parts` deletes it if none of its records can be read")
        }
        Class::Part(composite) => {
            format!("it is a part of the live composite {composite}, and cannot be deleted")
        }
        Class::Held => "it is not in the catalog, but a hold protects it".to_owned(),
        Class::Destroyed => {
            "it is a part of a destroyed composite, and is deleted with it".to_owned()
        }
        Class::Parked => "it is a part of a parked composite; see `aedile parked list`".to_owned(),
        Class::Orphan => {
            let fate = match blocked {
                Some(reason) => format!("its deletion is blocked: {reason}"),
                None => waits_for(state, id, now, grace),
            };
            let mut text = format!("it is an orphan: nothing refers to it; {fate}");
            if !possible_trash(store, state, &[id], grace).await.is_empty() {
                text.push_str(
                    "; it may be a part of a deleted stream, so it stays at least as long as the \
                     trash does",
                );
            }
            text
        }
        Class::Disputed => {
            "it is kept until the dialect is known, which decides whether it is live".to_owned()
        }
        _ => "it is kept because an unreadable live composite may link it".to_owned(),
    })
}

fn waits_for(state: &State, id: ObjectId, now: i64, grace: Duration) -> String {
    if let Err(reason) = require_confirmed(state) {
        return reason;
    }
    let age = ages::age_of(state, id, now, grace);
    let left = grace.saturating_sub(Duration::from_secs(age.unwrap_or_default().as_secs()));
    let grace = format_duration(grace);
    let plugin = "the plugin `orphans`";
    if left.is_zero() {
        format!("{plugin} can delete it in its next sweep")
    } else if age.is_none() {
        format!("{plugin} can delete it {grace} after a sweep has seen it")
    } else {
        format!(
            "{plugin} can delete it in {}, when its grace period of {grace} ends",
            format_duration(left)
        )
    }
}
