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

use super::read::overview;
use crate::response::Problem;
use crate::state::AppState;

/// Minimum interval between events.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between events when nothing changes, so clients can detect a dead node.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// Publishes events until shutdown.
pub(crate) async fn follow(app: Arc<AppState>) {
    let mut changes = app.observer.changes();
    loop {
        let changed = async {
            // A stopped node reports no more changes; keep sending periodic events.
            if changes.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            () = app.stop.cancelled() => return,
            () = changed => {}
            () = app.clock.sleep(IDLE_INTERVAL) => {}
        }
        if app.events.receiver_count() > 0 {
            app.events.send_replace(event(&app));
        }
        tokio::select! {
            biased;
            () = app.stop.cancelled() => return,
            () = app.clock.sleep(MIN_INTERVAL) => {}
        }
    }
}

fn event(app: &AppState) -> Bytes {
    let text = serde_json::to_string(&overview(app)).unwrap_or_default();
    Bytes::from(format!("event: overview\ndata: {text}\n\n"))
}

/// `GET /api/v1/events`.
pub(crate) async fn events(State(app): State<Arc<AppState>>) -> Response {
    let Ok(permit) = app.streams.clone().try_acquire_owned() else {
        return Problem::busy().into_response();
    };
    let mut receiver = app.events.subscribe();
    receiver.mark_unchanged();
    let first = Some(event(&app));
    let stop = app.stop.clone();
    let events = stream::unfold(
        (first, receiver, stop, permit),
        |(first, mut receiver, stop, permit)| async move {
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
            Some((Ok::<_, Infallible>(event), (None, receiver, stop, permit)))
        },
    );
    let mut response = Body::from_stream(events).into_response();
    let kind = HeaderValue::from_static("text/event-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
