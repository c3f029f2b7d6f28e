//! Describes one object that the catalog does not list, by the rules of the breakdown.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_guard::Action;
use aedile_state::{ObjectId, State};
use aedile_storage::{StorageError, Store};
use humantime::format_duration;

use super::ages;
use super::trash::{OrphanDelays, possible_trash};
use crate::LinkIndex;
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
    (delays, blocked): (OrphanDelays, Option<&str>),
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
            leaked("the job `parts` deletes it if none of its records can be read")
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
            let fate = if let Some(reason) = blocked {
                format!("its deletion is blocked: {reason}")
            } else if let Some(wait) = trash_wait(state, id, now, delays)
                && possible_trash(store, state, &[id], delays.any)
                    .await
                    .contains(&id)
            {
                format!("it may be a part of a deleted stream, so the trash keeps it {wait}")
            } else {
                waits_for(state, id, now, delays.any)
            };
            format!("it is an orphan: nothing refers to it; {fate}")
        }
        Class::Disputed => {
            "it is kept until the dialect is known, which decides whether it is live".to_owned()
        }
        _ => "it is kept because an unreadable live composite may link it".to_owned(),
    })
}

/// How long the trash would still keep an orphan of a deleted stream.
fn trash_wait(state: &State, id: ObjectId, now: i64, delays: OrphanDelays) -> Option<String> {
    let delay = delays.deleted_stream?;
    let Some(age) = ages::age_of(state, id, now, delays.any) else {
        return Some(format!(
            "for {} after a sweep has seen it",
            format_duration(delay)
        ));
    };
    let until = age
        .first_seen
        .saturating_add(i64::try_from(delay.as_millis()).ok()?);
    (now < until).then(|| format!("until {}", trash::time(until)))
}

fn waits_for(state: &State, id: ObjectId, now: i64, grace: Duration) -> String {
    if let Err(reason) = Action::DeleteUnmarked.check_dialect(state) {
        return reason;
    }
    let age = ages::age_of(state, id, now, grace).map(|age| age.counted);
    let left = grace.saturating_sub(Duration::from_secs(age.unwrap_or_default().as_secs()));
    let grace = format_duration(grace);
    let plugin = "the job `orphans`";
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
