//! Sends and receives the protocol's messages.

use aedile_sql::internal::{Socket, postgres_message};
use bytes::{Buf as _, BufMut as _, BytesMut};
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::message::backend::{
    DATA_ROW_TAG, ERROR_RESPONSE_TAG, ErrorFields, ErrorResponseBody, Header, Message,
    NOTICE_RESPONSE_TAG, NoticeResponseBody,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::value::Collector;
use crate::{Error, ErrorKind};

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

/// Leaves out the error's detail, which quotes rows, and an invalid value.
pub(super) fn server_error(body: &ErrorResponseBody) -> Error {
    let field = |tag| field(body.fields(), tag);
    let [sqlstate, message, routine] = b"CMR".map(|tag| field(tag).unwrap_or_default());
    let error = Error::of_sqlstate(&sqlstate, postgres_message(&sqlstate, &message));
    let error = match field(b'H') {
        Some(hint) => error.with_note(hint),
        None if sqlstate == "42P18" => error.with_note("add a cast, as in $1::text"),
        // A table was altered after the statement had been prepared.
        None if routine == "RevalidateCachedQuery" => error.with_kind(ErrorKind::Conflict),
        None => error,
    };
    // An error with a position is about the statement's text, and a fatal one about the session.
    let is_of_execution = field(b'P').is_none() && field(b'V').as_deref() != Some("FATAL");
    if is_of_execution && can_quote_row(&sqlstate, &routine) {
        return error.quoting_rows();
    }
    error
}

fn can_quote_row(sqlstate: &str, routine: &str) -> bool {
    /// The server's own messages of these classes are about names, privileges, constraints and resources.
    const WITHOUT_VALUES: [&str; 22] = [
        "08", "0A", "0L", "0P", "21", "23", "24", "25", "26", "28", "2B", "2D", "34", "3B", "3D",
        "3F", "40", "42", "53", "55", "57", "58",
    ];
    /// In these, a procedural language raises a message of its own, with any SQLSTATE.
    const RAISING: [&str; 6] = [
        "exec_stmt_raise",
        "exec_stmt_assert",
        "PLy_",
        "plperl",
        "do_util_elog",
        "throw_tcl",
    ];
    // A value can be parsed too, as by `to_tsquery`.
    sqlstate == "42601"
        || RAISING.iter().any(|start| routine.starts_with(start))
        || !WITHOUT_VALUES
            .iter()
            .any(|class| sqlstate.starts_with(class))
}

/// The SQLSTATE of a notice that is a warning.
pub(super) fn warning_code(notice: &NoticeResponseBody) -> Option<String> {
    let severity = field(notice.fields(), b'V')?;
    field(notice.fields(), b'C').filter(|_| severity == "WARNING")
}

/// `VACUUM`, `ANALYZE` and `CLUSTER` only warn of a table that the login may not maintain. That is
/// normal for the shared catalogs, when a database's owner maintains all of it.
pub(super) fn skipped_table(notice: &NoticeResponseBody) -> Option<Error> {
    // The warning has no SQLSTATE of its own, and its text is translated.
    let (routine, message) = (field(notice.fields(), b'R')?, field(notice.fields(), b'M')?);
    let is_refusal =
        routine.ends_with("_is_relation_owner") || routine.ends_with("_is_permitted_for_relation");
    let mut words = message.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_catalog = words.any(|word| word.starts_with("pg_"));
    (is_refusal && !is_catalog).then(|| Error::of_sqlstate("42501", message))
}

fn field(mut fields: ErrorFields<'_>, tag: u8) -> Option<String> {
    let found = fields.find(|field| Ok(field.type_() == tag)).ok()??;
    Some(String::from_utf8_lossy(found.value_bytes()).into_owned())
}
