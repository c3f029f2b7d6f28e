//! The `http` interface.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::http::{
    Exchanged, Host, Options, Request, Response,
};
use crate::run::abort::AbortReason;
use crate::run::context::Context;

/// The time limit of a request that sets none.
const DEFAULT_TIMEOUT_MS: u32 = 10_000;

impl Context {
    /// Counts a request, and makes its time limit end before the tick does.
    fn admit_request(&mut self, mut request: Request) -> Result<Request, AbortReason> {
        self.count_commands(1)?;
        let wanted = match request.timeout_ms {
            0 => DEFAULT_TIMEOUT_MS,
            given => given,
        };
        let available = u32::try_from(self.time_for_call().as_millis()).unwrap_or(u32::MAX);
        request.timeout_ms = wanted.min(available).max(1);
        Ok(request)
    }
}

impl Host for Context {
    async fn send(&mut self, request: Request) -> Returned<Response> {
        let request = self.admit_request(request)?;
        let max_bytes = self.limits.host_call_bytes;
        self.request("http.send", |host| host.http_send(request, max_bytes))
            .await
    }

    async fn exchange(&mut self, request: Request, options: Options) -> Returned<Exchanged> {
        let request = self.admit_request(request)?;
        let max_bytes = self.limits.host_call_bytes;
        self.request("http.exchange", |host| {
            host.http_exchange(request, options, max_bytes)
        })
        .await
    }
}
