//! Server-sent events for the dashboard. Each event is serialized once for all clients.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;

use crate::api::{Problem, overview};
use crate::site::Site;

/// Minimum interval between events.
const LEAST: Duration = Duration::from_millis(500);
/// Interval between events when nothing changes, so clients can detect a dead node.
const MOST: Duration = Duration::from_secs(2);

/// Publishes events until shutdown.
pub(crate) async fn follow(site: Arc<Site>) {
    let mut changes = site.observer.changes();
    loop {
        let changed = async {
            // A stopped node reports no more changes; keep sending periodic events.
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = site.stop.cancelled() => return,
            () = changed => {}
            () = site.clock.sleep(MOST) => {}
        }
        if site.live.receiver_count() > 0 {
            site.live.send_replace(event(&site));
        }
        tokio::select! {
            biased;
            () = site.stop.cancelled() => return,
            () = site.clock.sleep(LEAST) => {}
        }
    }
}

fn event(site: &Site) -> Bytes {
    let text = serde_json::to_string(&overview(site)).unwrap_or_default();
    Bytes::from(format!("event: overview\ndata: {text}\n\n"))
}

/// `GET /api/v1/events`.
pub(crate) async fn events(State(site): State<Arc<Site>>) -> Response {
    let Ok(place) = site.streams.clone().try_acquire_owned() else {
        return Problem::busy().into_response();
    };
    let mut receiver = site.live.subscribe();
    receiver.mark_unchanged();
    let first = Some(event(&site));
    let stop = site.stop.clone();
    let events = stream::unfold(
        (first, receiver, stop, place),
        |(first, mut receiver, stop, place)| async move {
            let event = match first {
                Some(event) => event,
                None => tokio::select! {
                    biased;
                    () = stop.cancelled() => return None,
                    changed = receiver.changed() => {
                        changed.ok()?;
                        receiver.borrow_and_update().clone()
                    }
                },
            };
            Some((Ok::<_, Infallible>(event), (None, receiver, stop, place)))
        },
    );
    let mut response = Body::from_stream(events).into_response();
    let kind = HeaderValue::from_static("text/event-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
