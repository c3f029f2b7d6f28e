//! Listing, retrying and forgetting parked objects.

use std::sync::Arc;

use aedile_runtime::parked::{self, Asked, ParkedList};
use axum::extract::State;
use serde::Deserialize;

use super::actions::{Answer, Done, who};
use super::{Json, Problem};
use crate::site::Site;

/// `GET /api/v1/parked`.
pub(super) async fn list(State(site): State<Arc<Site>>) -> Json<ParkedList> {
    Json(ParkedList::of(&site.observer.log().view().state))
}

/// A request to retry deletion. Set either `objects` or `all`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Retry {
    who: Option<String>,
    /// IDs of the parked objects to retry.
    #[serde(default)]
    objects: Vec<u64>,
    /// Retry all parked objects.
    #[serde(default)]
    all: bool,
}

/// `POST /api/v1/parked/retry`.
pub(super) async fn retry(State(site): State<Arc<Site>>, Json(order): Json<Retry>) -> Answer {
    let asked = match (order.all, order.objects.is_empty()) {
        (true, true) => Asked::RetryAll,
        (false, false) => Asked::Retry {
            objects: order.objects,
        },
        _ => {
            let text = "either list the objects to retry in `objects` or set `all` to true";
            return Err(Problem::bad(text.to_owned()));
        }
    };
    ask(&site, asked, order.who).await
}

/// A request to drop deletion marks without deleting data.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Forget {
    who: Option<String>,
    /// IDs of parked objects, or of objects that are marked but still in use.
    #[serde(default)]
    objects: Vec<u64>,
    /// Must be true, to confirm that the data stays in storage.
    #[serde(default)]
    leave_bytes: bool,
}

/// `POST /api/v1/parked/forget`.
pub(super) async fn forget(State(site): State<Arc<Site>>, Json(order): Json<Forget>) -> Answer {
    if order.objects.is_empty() || !order.leave_bytes {
        return Err(Problem::bad(
            "list the objects in `objects`, and set `leave_bytes` to true to confirm that their \
             data stays in storage"
                .to_owned(),
        ));
    }
    let objects = order.objects;
    ask(&site, Asked::Forget { objects }, order.who).await
}

async fn ask(site: &Site, asked: Asked, by: Option<String>) -> Answer {
    let who = who(by, "")?;
    let log = site.observer.log();
    asked.check(&log.view().state).map_err(Problem::conflict)?;
    parked::ask(log, &site.clock, asked, &who).await?;
    let note = "the request is queued; the current or next leader will process it within seconds";
    Ok(Done::so("asked", note.to_owned()))
}
