//! Outbound HTTP for plugins.
//!
//! The list of origins is a node setting and is never stored in the metadata. Deploying a
//! plugin therefore cannot open a destination, or name a file to read as a secret.

mod access;
mod delivery;
mod encoding;
mod exchange;
mod protected;
mod proxy;
mod redirect;
mod request;
mod response;
pub mod scripted;
mod secret;
#[cfg(feature = "simulation")]
pub mod simulation;
#[cfg(test)]
mod tests;

pub use self::access::{HttpAccess, set_http_proxy};
pub use self::delivery::Delivery;
pub use self::exchange::Handling;
pub(crate) use self::exchange::Outbound;
pub use self::proxy::HttpProxy;
pub use self::redirect::LastRedirect;
pub use self::request::CheckedRequest;
pub use self::response::decode_scripted;
pub use self::scripted::Responses;

/// The name of a request in plans, metrics and the run history.
pub const HTTP_REQUEST: &str = "HttpRequest";

/// A client that sends each request once, and only to the host in its URL.
pub(crate) fn direct_client() -> reqwest::ClientBuilder {
    aedile_tls::install_provider();
    reqwest::Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .no_proxy()
}
