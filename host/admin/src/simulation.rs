//! The API without a socket.

use aedile_runtime::Observer;
use axum::Router;
use axum::body::{Body, to_bytes};
use hyper::{Request, Response};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower_service::Service as _;

use crate::options::AdminOptions;
use crate::{metrics, server};

/// Like [`metrics::record`], but counts only this thread's events, for as long as the guard lives.
pub fn record_on_this_thread() -> Option<::metrics::LocalRecorderGuard<'static>> {
    metrics::record_locally()
}

/// A node's routes. Their tasks end with the Tokio runtime that started them.
#[derive(Clone, Debug)]
pub struct Api(Router);

impl Api {
    /// Like [`Listener::serve`](crate::Listener::serve).
    pub fn start(observer: Observer, options: AdminOptions) -> Self {
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        Self(server::start(observer, options, &stop, &tasks))
    }

    /// Answers a request.
    ///
    /// # Panics
    /// The response's body fails.
    pub async fn call(mut self, request: Request<String>) -> Response<String> {
        let Ok(response) = self.0.call(request.map(Body::from)).await;
        let (head, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.expect("a whole body");
        Response::from_parts(head, String::from_utf8_lossy(&body).into_owned())
    }
}
