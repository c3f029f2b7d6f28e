//! Sends the requests of S3 stores to a simulator.

use std::cell::RefCell;

use crate::{Credentials, HttpClient, StoreOptions};

thread_local! {
    static TRANSPORT: RefCell<Option<HttpClient>> = const { RefCell::new(None) };
}

/// Sets or removes the transport of the stores that this thread opens.
pub fn route(transport: Option<HttpClient>) {
    TRANSPORT.set(transport);
}

/// Adds the transport that [`route`] has set, and dummy credentials for it.
pub(crate) fn routed(options: StoreOptions) -> StoreOptions {
    let Some(transport) = TRANSPORT.with_borrow(Clone::clone) else {
        return options;
    };
    let credentials = Credentials {
        access_key_id: "simulated".to_owned(),
        secret_access_key: "simulated".to_owned(),
        session_token: None,
    };
    StoreOptions {
        http: Some(transport),
        credentials: Some(credentials),
        // `object_store` would wait on Tokio's timer between attempts.
        read_retries: 0,
        ..options
    }
}
