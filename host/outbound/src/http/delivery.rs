//! Tells whether a tick has sent a POST or PATCH that may have been carried out.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use reqwest::Method;

tokio::task_local! {
    /// The request for which the client connects. No connection serves two.
    static CONNECTING: Pending;
}

/// That fact about one tick, whose requests follow one another. It is right at every moment, because a
/// request can be dropped at any.
#[derive(Clone, Debug, Default)]
pub struct Delivery(Arc<AtomicBool>);

/// A request in progress.
#[derive(Clone, Debug)]
pub struct Pending {
    delivery: Delivery,
    /// The fact without this request.
    before: bool,
    counts: bool,
}

impl Delivery {
    /// Whether a request may have had an effect on its receiver.
    pub fn may_be_carried_out(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts a request, until it is known to have done nothing.
    pub fn begin(&self, method: &Method) -> Pending {
        let pending = Pending {
            delivery: self.clone(),
            before: self.may_be_carried_out(),
            counts: matches!(*method, Method::POST | Method::PATCH),
        };
        pending.set(true);
        pending
    }
}

impl Pending {
    fn set(&self, may_be_carried_out: bool) {
        let fact = self.before || (self.counts && may_be_carried_out);
        self.delivery.0.store(fact, Ordering::Relaxed);
    }

    /// Runs the client's future for the request.
    pub(super) async fn during<T>(&self, send: impl Future<Output = T>) -> T {
        CONNECTING.scope(self.clone(), send).await
    }

    /// Applies the status of the request's own response. A server answers 409 while it is still
    /// processing a request with the same key, and 303 after it has processed one.
    pub fn answered(&self, status: u16) {
        self.set(!matches!(status, 307 | 308 | 400..=408 | 410..=499 | 503));
    }
}

/// Wraps the client's future for a connection, which includes a proxy's tunnel and TLS.
pub(super) fn connect<C, E>(
    connection: impl Future<Output = Result<C, E>>,
) -> impl Future<Output = Result<C, E>> {
    let request = CONNECTING.try_with(Pending::clone).ok();
    if let Some(request) = &request {
        request.set(false);
    }
    async move {
        let connection = connection.await?;
        if let Some(request) = &request {
            request.set(true);
        }
        Ok(connection)
    }
}
