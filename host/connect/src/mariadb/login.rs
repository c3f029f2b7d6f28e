//! Takes the driver's login to the server. It adds TLS, and answers whenever the server asks for the
//! password itself, because the driver cannot tell whether the connection is private.

use std::io;

use tokio::net::UnixStream;

use super::packet::Packet;
use super::server::MysqlServer;
use crate::transport::{Endpoint, Socket};

/// The capability for TLS, which is in the second byte of the flags.
const TLS_FLAG: u8 = 0x08;

/// The start of the driver's answer to the greeting, which is also the request for TLS.
const TLS_REQUEST_BYTES: usize = 32;

/// As a server's default, these plugins would have the driver send the password itself.
const UNHASHED: [&[u8]; 2] = [b"mysql_clear_password", b"sha256_password"];

/// What a packet of the server asks of the client.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// The login has succeeded or failed.
    Finish,
    /// Another packet follows.
    Wait,
    /// A hash of the password, which the driver computes.
    Hash,
    /// The password, for one of the plugins that use SHA-256.
    Password,
    /// The same for `mysql_clear_password`.
    Cleartext,
}

fn step(payload: &[u8]) -> Step {
    match payload {
        [0x00 | 0xff, ..] => Step::Finish,
        // The server has cached the password, or has not.
        [0x01, 0x03] => Step::Wait,
        [0x01, 0x04] => Step::Password,
        [0xfe, plugin @ ..] if plugin.starts_with(b"sha256_password\0") => Step::Password,
        [0xfe, plugin @ ..] if plugin.starts_with(b"mysql_clear_password") => Step::Cleartext,
        _ => Step::Hash,
    }
}

/// Returns the connection once the driver has the server's verdict.
pub(super) async fn log_in(
    server: &MysqlServer,
    driver: &mut UnixStream,
) -> io::Result<Box<dyn Socket>> {
    let security = &server.security;
    let (mut socket, endpoint) = server.endpoint().connect().await?;
    let mut greeting = Packet::read(&mut socket).await?;
    if step(&greeting.payload) == Step::Finish {
        return greeting.write(driver).await.map(|()| socket);
    }
    let offers_tls = offers_tls(&greeting.payload)
        .ok_or_else(|| io::Error::other("the server does not answer as MySQL does"))?;
    hash_by_default(&mut greeting.payload);
    if security.requires_tls && !offers_tls {
        return Err(io::Error::other("the server does not support TLS"));
    }
    greeting.write(driver).await?;
    let mut response = Packet::read(driver).await?;
    let mut is_private = matches!(endpoint, Endpoint::Unix(_));
    if let Some(tls) = security.tls.as_ref().filter(|_| offers_tls) {
        response.payload[1] |= TLS_FLAG;
        let request = Packet {
            number: response.number,
            payload: response.payload[..TLS_REQUEST_BYTES].to_vec(),
        };
        request.write(&mut socket).await?;
        let name = security.server_name.as_deref();
        let name = name.unwrap_or(server.address().get_host());
        socket = Box::new(tls.handshake(socket, name).await?);
        // The driver numbers each later packet after the one that it answers.
        response.number += 1;
        is_private = true;
    }
    response.write(&mut socket).await?;
    authenticate(server, driver, &mut socket, is_private).await?;
    Ok(socket)
}

async fn authenticate(
    server: &MysqlServer,
    driver: &mut UnixStream,
    socket: &mut Box<dyn Socket>,
    is_private: bool,
) -> io::Result<()> {
    loop {
        let packet = Packet::read(socket).await?;
        let answer = match step(&packet.payload) {
            Step::Finish => return packet.write(driver).await,
            Step::Wait => continue,
            Step::Hash => {
                packet.write(driver).await?;
                Packet::read(driver).await?
            }
            Step::Cleartext if !server.security.allows_cleartext => {
                return Err(io::Error::other(
                    "the server asks for the password in clear text, as it does for a token, LDAP \
                     or PAM; to allow that, add enable-cleartext-plugin=true to the URL",
                ));
            }
            Step::Password | Step::Cleartext if is_private || server.password.is_empty() => {
                Packet {
                    number: packet.number.wrapping_add(1),
                    payload: [server.password.as_bytes(), b"\0"].concat(),
                }
            }
            Step::Password | Step::Cleartext => {
                return Err(io::Error::other(
                    "this login needs TLS or a socket: enable TLS on the server, and do not set \
                     ssl-mode=DISABLED",
                ));
            }
        };
        answer.write(socket).await?;
    }
}

fn offers_tls(greeting: &[u8]) -> Option<bool> {
    // After the version come the session's id and the first part of the nonce.
    let flags = greeting.iter().position(|&byte| byte == 0)? + 14;
    Some(greeting.get(flags + 1)? & TLS_FLAG != 0)
}

/// Replaces an [`UNHASHED`] plugin at the greeting's end. The server then asks for the login's own.
fn hash_by_default(greeting: &mut Vec<u8>) {
    let is_unhashed = |&at: &usize| UNHASHED.iter().any(|name| greeting[at..].starts_with(name));
    if let Some(at) = (0..greeting.len()).find(is_unhashed) {
        greeting.splice(at.., *b"mysql_native_password\0");
    }
}
