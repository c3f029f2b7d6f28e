//! Server-sent events. Each event is serialized once for all clients.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::watch;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream;
use serde::Serialize;

use super::read::overview;
use super::roster::Roster;
use crate::feeds::Update;
use crate::response::Problem;
use crate::state::AppState;

/// Minimum interval between events.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between events when nothing changes, so clients can detect a dead node.
const IDLE_INTERVAL: Duration = Duration::from_secs(2);

/// The dashboard's events are further apart if they would exceed this rate.
const DASHBOARD_BYTES_PER_SECOND: u32 = 4000;
/// With [`IDLE_INTERVAL`], this is below the 6 s of silence after which the dashboard reconnects.
const MAX_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum Feed {
    Complete,
    Dashboard,
}

impl Feed {
    fn sender(self, app: &AppState) -> &watch::Sender<Update> {
        match self {
            Self::Complete => &app.events.complete,
            Self::Dashboard => &app.events.dashboard,
        }
    }

    fn update(self, app: &AppState) -> Update {
        let mut overview = overview(app);
        let roster = match self {
            Self::Complete => Bytes::new(),
            Self::Dashboard => event("roster", &Roster::take_from(&mut overview)),
        };
        Update {
            roster,
            overview: event("overview", &overview),
        }
    }

    fn pause_after(self, update: &Update) -> Duration {
        match self {
            Self::Complete => MIN_INTERVAL,
            Self::Dashboard => {
                let pause = Duration::from_secs(update.overview.len() as u64);
                (pause / DASHBOARD_BYTES_PER_SECOND).clamp(MIN_INTERVAL, MAX_INTERVAL)
            }
        }
    }
}

/// Publishes events until shutdown.
pub(crate) async fn follow(app: Arc<AppState>) {
    tokio::join!(
        publish(&app, Feed::Complete),
        publish(&app, Feed::Dashboard)
    );
}

async fn publish(app: &AppState, feed: Feed) {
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
        let mut pause = MIN_INTERVAL;
        if feed.sender(app).receiver_count() > 0 {
            let update = feed.update(app);
            pause = feed.pause_after(&update);
            feed.sender(app).send_replace(update);
        }
        tokio::select! {
            biased;
            () = app.stop.cancelled() => return,
            () = app.clock.sleep(pause) => {}
        }
    }
}

fn event(name: &str, data: &impl Serialize) -> Bytes {
    let text = serde_json::to_string(data).unwrap_or_default();
    Bytes::from(format!("event: {name}\ndata: {text}\n\n"))
}

/// `GET /api/v1/events`.
pub(crate) async fn events(State(app): State<Arc<AppState>>) -> Response {
    subscribe(&app, Feed::Complete)
}

/// `GET /api/v1/dashboard-events`.
pub(crate) async fn dashboard_events(State(app): State<Arc<AppState>>) -> Response {
    subscribe(&app, Feed::Dashboard)
}

fn subscribe(app: &AppState, feed: Feed) -> Response {
    let Ok(permit) = app.streams.clone().try_acquire_owned() else {
        return Problem::busy().into_response();
    };
    let mut receiver = feed.sender(app).subscribe();
    receiver.mark_unchanged();
    let first = Some(feed.update(app));
    let stop = app.stop.clone();
    let events = stream::unfold(
        (first, Bytes::new(), receiver, stop, permit),
        |(first, sent_roster, mut receiver, stop, permit)| async move {
            let Update { roster, overview } = match first {
                Some(update) => update,
                None => tokio::select! {
                    biased;
                    () = stop.cancelled() => return None,
                    changed = receiver.changed() => {
                        changed.ok()?;
                        receiver.borrow_and_update().clone()
                    }
                },
            };
            let events = if roster == sent_roster {
                overview
            } else {
                [roster.clone(), overview].concat().into()
            };
            let state = (None, roster, receiver, stop, permit);
            Some((Ok::<_, Infallible>(events), state))
        },
    );
    let mut response = Body::from_stream(events).into_response();
    let kind = HeaderValue::from_static("text/event-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}
