//! Listener options and the admin token.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use subtle::ConstantTimeEq;

use crate::program::Program;

/// Minimum token length in characters.
const MIN_TOKEN_LEN: usize = 16;
/// Maximum token length in characters.
const MAX_TOKEN_LEN: usize = 512;

/// An error in configuring or starting the admin listener.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// The token has an invalid length or cannot be sent in an HTTP header.
    #[error(
        "the admin token must be {MIN_TOKEN_LEN} to {MAX_TOKEN_LEN} printable ASCII characters without \
         spaces; generate one with `openssl rand -hex 16`"
    )]
    Token,
    /// A non-loopback address was configured without a token.
    #[error(
        "{0} is reachable from other machines, so a token is needed: set --admin-token-file or \
         AEDILE_ADMIN_TOKEN, or listen on 127.0.0.1"
    )]
    Public(SocketAddr),
    /// The address could not be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The requested address.
        address: SocketAddr,
        /// The underlying error.
        source: io::Error,
    },
}

/// The bearer token that authorizes changes. Its `Debug` output is redacted.
#[derive(Clone)]
pub struct Token(Arc<str>);

impl Token {
    /// Validates `text` as a token.
    ///
    /// # Errors
    /// [`AdminError::Token`] if it is invalid. The error does not include the text.
    pub fn new(text: &str) -> Result<Self, AdminError> {
        let sendable = text.bytes().all(|byte| byte.is_ascii_graphic());
        if !(MIN_TOKEN_LEN..=MAX_TOKEN_LEN).contains(&text.len()) || !sendable {
            return Err(AdminError::Token);
        }
        Ok(Self(text.into()))
    }

    /// Returns the secret, for use in an `Authorization` header.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Compares `given` with the token in constant time.
    pub(crate) fn is(&self, given: &str) -> bool {
        self.0.as_bytes().ct_eq(given.as_bytes()).into()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(***)")
    }
}

/// Options of the listener. Every field has a default that suits production.
#[derive(Clone, Debug)]
pub struct AdminOptions {
    /// The listen address. Default: 127.0.0.1:7460.
    pub listen: SocketAddr,
    /// The admin token. Without one (the default), the API is read-only.
    pub token: Option<Token>,
    /// The executable that runs expensive operations in a child process. Without one (the
    /// default), those operations are rejected.
    pub program: Option<Program>,
    /// Interval between backlog samples. Default: 10 s.
    pub note: Duration,
    /// Interval between database polls for nodes, runs and leases. Default: 15 s.
    pub ask: Duration,
}

impl Default for AdminOptions {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 7460)),
            token: None,
            program: None,
            note: Duration::from_secs(10),
            ask: Duration::from_secs(15),
        }
    }
}

impl AdminOptions {
    /// Whether the listen address is not a loopback address.
    pub(crate) fn is_public(&self) -> bool {
        !self.listen.ip().to_canonical().is_loopback()
    }

    /// Checks that a non-loopback listener has a token.
    ///
    /// # Errors
    /// [`AdminError::Public`].
    pub fn validate(&self) -> Result<(), AdminError> {
        if self.is_public() && self.token.is_none() {
            return Err(AdminError::Public(self.listen));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_long_enough_and_never_shown() {
        for bad in [
            "",
            "short",
            "fifteen-letters",
            "sixteen letters!",
            &"x".repeat(513),
        ] {
            let error = Token::new(bad).expect_err(bad).to_string();
            assert!(error.contains("openssl rand"), "{error}");
            assert!(bad.is_empty() || !error.contains(bad), "{error}");
        }
        let token = Token::new("0123456789abcdef").expect("a token");
        assert!(token.is("0123456789abcdef"));
        assert!(!token.is("0123456789abcdeF") && !token.is("0123456789abcde") && !token.is(""));
        assert!(!format!("{token:?}").contains("0123"));
    }

    #[test]
    fn non_loopback_addresses_require_a_token() {
        let token = Token::new("0123456789abcdef").expect("a token");
        for (listen, public) in [
            ("127.0.0.1:1", false),
            ("127.8.8.8:1", false),
            ("[::1]:1", false),
            ("[::ffff:127.0.0.1]:1", false),
            ("0.0.0.0:1", true),
            ("[::]:1", true),
            ("10.1.2.3:1", true),
        ] {
            let mut options = AdminOptions {
                listen: listen.parse().expect("an address"),
                ..AdminOptions::default()
            };
            assert_eq!(options.validate().is_err(), public, "{listen}");
            options.token = Some(token.clone());
            options.validate().expect(listen);
        }
    }
}
