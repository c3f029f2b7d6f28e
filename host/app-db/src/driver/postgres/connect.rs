//! Starts a session, and cancels its statement.

use aedile_connect::{PostgresServer, Route};
use bytes::BytesMut;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use super::errors::server_error;
use super::wire::Wire;
use crate::Error;

/// What is needed to cancel a session's statement.
pub(super) struct Canceller {
    route: Route,
    /// A pooler makes one up.
    pub(super) process_id: i32,
    secret: i32,
}

impl Canceller {
    pub(super) async fn cancel(&self) -> Result<(), Error> {
        let mut wire = Wire::new(self.route.connect().await?, BytesMut::new());
        frontend::cancel_request(self.process_id, self.secret, &mut wire.output);
        wire.finish().await;
        Ok(())
    }
}

pub(super) async fn connect(server: &PostgresServer) -> Result<(Wire, Canceller), Error> {
    let login = server.log_in(&startup_message(server)?).await?;
    let mut wire = Wire::new(login.socket, login.unread);
    let mut canceller = Canceller {
        route: login.route,
        process_id: 0,
        secret: 0,
    };
    loop {
        match wire.receive(None).await? {
            Message::ErrorResponse(body) => return Err(server_error(&body, "")),
            Message::BackendKeyData(key) => {
                (canceller.process_id, canceller.secret) = (key.process_id(), key.secret_key());
            }
            Message::ReadyForQuery(_) => return Ok((wire, canceller)),
            _ => {}
        }
    }
}

fn startup_message(server: &PostgresServer) -> Result<BytesMut, Error> {
    let options = server.options();
    let application = server.application_name.as_deref().unwrap_or("aedile-job");
    // PgBouncer accepts these, and sets them on each server connection that it assigns.
    let parameters = [
        ("user", Some(&*server.user)),
        ("database", server.database.as_deref()),
        ("application_name", Some(application)),
        ("client_encoding", Some("UTF8")),
        ("options", options.as_deref()),
    ];
    let parameters = parameters
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    let mut message = BytesMut::new();
    frontend::startup_message(parameters, &mut message)?;
    Ok(message)
}
