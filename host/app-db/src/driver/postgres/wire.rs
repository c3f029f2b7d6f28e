//! Sends and receives the protocol's messages.

use aedile_connect::Socket;
use bytes::{Buf as _, BufMut as _, BytesMut};
use postgres_protocol::message::backend::{
    DATA_ROW_TAG, ERROR_RESPONSE_TAG, Header, Message, NOTICE_RESPONSE_TAG,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::Error;
use crate::value::Collector;

const READ_BYTES: usize = 16 << 10;

/// The longest message other than a row, an error or a notice.
const MESSAGE_BYTES: usize = 16 << 20;

/// An error or a notice can quote a whole value. Only this much of it is kept.
const REPORT_BYTES: usize = 64 << 10;

/// A message's tag and length.
const HEADER_BYTES: usize = 5;

pub(super) struct Wire {
    socket: Box<dyn Socket>,
    input: BytesMut,
    /// What is still to arrive of a message that was cut short.
    unwanted: usize,
    /// The messages that the next flush sends.
    pub(super) output: BytesMut,
}

impl Wire {
    pub(super) fn new(socket: Box<dyn Socket>, input: BytesMut) -> Self {
        Self {
            socket,
            input,
            unwanted: 0,
            output: BytesMut::new(),
        }
    }

    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        self.socket.write_all_buf(&mut self.output).await?;
        Ok(self.socket.flush().await?)
    }

    /// The next message. A row that cannot fit into `result` is refused before it is read.
    pub(super) async fn receive(&mut self, result: Option<&Collector>) -> Result<Message, Error> {
        loop {
            if let Some(message) = self.parse(result)? {
                return Ok(message);
            }
            self.input.reserve(READ_BYTES);
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(Error::connection("the server closed it"));
            }
        }
    }

    fn parse(&mut self, result: Option<&Collector>) -> Result<Option<Message>, Error> {
        let skipped = self.unwanted.min(self.input.len());
        self.input.advance(skipped);
        self.unwanted -= skipped;
        let Some(header) = Header::parse(&self.input)? else {
            return Ok(None);
        };
        let length = header.len().unsigned_abs() as usize;
        match (header.tag(), result) {
            // Bytes are sent as two digits each.
            (DATA_ROW_TAG, Some(result)) => result.check_room(length / 2)?,
            (tag @ (ERROR_RESPONSE_TAG | NOTICE_RESPONSE_TAG), _) if length > REPORT_BYTES => {
                return self.parse_start(tag, length);
            }
            _ if length > MESSAGE_BYTES => {
                return Err(Error::connection("the server's message is too long"));
            }
            _ => {}
        }
        Ok(Message::parse(&mut self.input)?)
    }

    /// The first fields of a long error or notice, which include its SQLSTATE.
    fn parse_start(&mut self, tag: u8, length: usize) -> Result<Option<Message>, Error> {
        let Some(fields) = self.input.get(HEADER_BYTES..REPORT_BYTES) else {
            return Ok(None);
        };
        // The last field and the list each end with a zero.
        let fields = [fields, b"\0\0"].concat();
        let mut message = BytesMut::from(&[tag][..]);
        message.put_u32((size_of::<u32>() + fields.len()) as u32);
        message.extend(fields);
        self.unwanted = size_of_val(&tag) + length;
        Ok(Message::parse(&mut message)?)
    }

    /// Sends the last messages, and waits until the server has acted on them and disconnected.
    pub(super) async fn finish(mut self) {
        if self.flush().await.is_ok() {
            while self.receive(None).await.is_ok() {}
        }
    }
}
