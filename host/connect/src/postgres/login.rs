//! Logs in to PostgreSQL. The password is withheld from a server that does not meet the URL's demands.

use std::{fmt, io};

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::{AuthenticationSaslBody, Header, Message};
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::route::{Channel, Route};
use super::security::{Binding, Mode};
use super::server::PostgresServer;
use crate::tls::binding;
use crate::transport::Socket;

/// The longest message of a server that has not accepted the login yet.
const MESSAGE_BYTES: usize = 1 << 20;

const NOT_BOUND: &str = "channel_binding=require needs TLS and a password that is stored as \
    SCRAM-SHA-256, and the server has not offered that; the password was not sent";

/// A connection on which the server has accepted or refused the login.
pub struct Login {
    /// The connection.
    pub socket: Box<dyn Socket>,
    /// What has been read from it, starting with the message that accepts or refuses.
    pub unread: BytesMut,
    /// The way to this very server.
    pub route: Route,
    is_accepted: bool,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

impl PostgresServer {
    /// Connects, sends this startup message, and answers the server's challenges.
    ///
    /// # Errors
    /// The server cannot be reached, or does not meet the URL's demands.
    pub async fn log_in(&self, startup: &[u8]) -> io::Result<Login> {
        let login = self.attempt(self.route(), startup).await?;
        if login.is_accepted || self.security.mode != Mode::Allow {
            return Ok(login);
        }
        let mut route = login.route;
        route.security.mode = Mode::Prefer;
        self.attempt(route, startup).await
    }

    async fn attempt(&self, mut route: Route, startup: &[u8]) -> io::Result<Login> {
        let mut exchange = Exchange {
            channel: route.open().await?,
            input: BytesMut::new(),
            output: startup.into(),
            server: self,
        };
        let is_accepted = exchange.run().await?;
        Ok(Login {
            socket: exchange.channel.socket,
            unread: exchange.input,
            route,
            is_accepted,
        })
    }
}

struct Exchange<'a> {
    channel: Channel,
    input: BytesMut,
    output: BytesMut,
    server: &'a PostgresServer,
}

impl Exchange<'_> {
    /// Returns whether the server has accepted the login.
    async fn run(&mut self) -> io::Result<bool> {
        let server = self.server;
        let password = server.password.as_deref().unwrap_or_default().as_bytes();
        let mut verdict = self.next().await?;
        match &verdict {
            Message::AuthenticationOk => self.allow("none", false)?,
            Message::AuthenticationCleartextPassword => {
                self.allow("password", false)?;
                frontend::password_message(password, &mut self.output)?;
                verdict = self.next().await?;
            }
            Message::AuthenticationMd5Password(challenge) => {
                self.allow("md5", false)?;
                let hash = md5_hash(server.user.as_bytes(), password, challenge.salt());
                frontend::password_message(hash.as_bytes(), &mut self.output)?;
                verdict = self.next().await?;
            }
            Message::AuthenticationSasl(offer) => verdict = self.scram(offer, password).await?,
            _ => {}
        }
        match verdict {
            Message::AuthenticationOk => Ok(true),
            Message::ErrorResponse(_) => Ok(false),
            _ => Err(unsupported()),
        }
    }

    fn allow(&self, method: &str, is_bound: bool) -> io::Result<()> {
        let security = &self.server.security;
        if security.binding == Binding::Require && !is_bound {
            return Err(io::Error::other(NOT_BOUND));
        }
        if !security.methods.contains(&method) {
            return Err(io::Error::other(format!(
                "the server asks for the method `{method}`, which require_auth does not allow"
            )));
        }
        Ok(())
    }

    /// Returns the server's verdict. It cannot accept before it has proved that it knows the password.
    async fn scram(
        &mut self,
        offer: &AuthenticationSaslBody,
        password: &[u8],
    ) -> io::Result<Message> {
        let (mechanism, binding) = self.mechanism(&offer.mechanisms().collect::<Vec<_>>()?)?;
        self.allow("scram-sha-256", mechanism == SCRAM_SHA_256_PLUS)?;
        let mut scram = ScramSha256::new(password, binding);
        frontend::sasl_initial_response(mechanism, scram.message(), &mut self.output)?;
        match self.next().await? {
            Message::AuthenticationSaslContinue(challenge) => scram.update(challenge.data())?,
            other => return refusal(other),
        }
        frontend::sasl_response(scram.message(), &mut self.output)?;
        match self.next().await? {
            Message::AuthenticationSaslFinal(proof) => scram.finish(proof.data())?,
            other => return refusal(other),
        }
        self.next().await
    }

    fn mechanism(&self, offered: &[&str]) -> io::Result<(&'static str, ChannelBinding)> {
        let is_wanted = self.server.security.binding != Binding::Disable;
        let certificate = self.channel.certificate.as_ref().filter(|_| is_wanted);
        match certificate.and_then(binding::end_point) {
            Some(hash) if offered.contains(&SCRAM_SHA_256_PLUS) => Ok((
                SCRAM_SHA_256_PLUS,
                ChannelBinding::tls_server_end_point(hash),
            )),
            _ if !offered.contains(&SCRAM_SHA_256) => Err(unsupported()),
            // This tells the server if someone has removed its offer.
            Some(_) => Ok((SCRAM_SHA_256, ChannelBinding::unrequested())),
            None => Ok((SCRAM_SHA_256, ChannelBinding::unsupported())),
        }
    }

    /// Sends the output, and returns the next message. A verdict stays in the input.
    async fn next(&mut self) -> io::Result<Message> {
        let socket = &mut self.channel.socket;
        socket.write_all_buf(&mut self.output).await?;
        socket.flush().await?;
        loop {
            let header = Header::parse(&self.input)?;
            if header.is_some_and(|header| header.len().unsigned_abs() as usize > MESSAGE_BYTES) {
                return Err(io::Error::other(
                    "the server does not answer as PostgreSQL does",
                ));
            }
            let mut rest = self.input.clone();
            match Message::parse(&mut rest)? {
                Some(verdict @ (Message::AuthenticationOk | Message::ErrorResponse(_))) => {
                    return Ok(verdict);
                }
                Some(Message::NoticeResponse(_)) => self.input = rest,
                Some(message) => {
                    self.input = rest;
                    return Ok(message);
                }
                None if socket.read_buf(&mut self.input).await? == 0 => {
                    return Err(io::Error::other("the server has closed the connection"));
                }
                None => {}
            }
        }
    }
}

fn refusal(message: Message) -> io::Result<Message> {
    match message {
        Message::ErrorResponse(_) => Ok(message),
        _ => Err(io::Error::other(
            "the server has not proved that it knows the password",
        )),
    }
}

fn unsupported() -> io::Error {
    io::Error::other("the server's authentication method is not supported")
}
