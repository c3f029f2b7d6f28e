//! Sends statements in batches, each of which takes one round trip.

use std::collections::HashMap;

use aedile_connect::PostgresServer;
use fallible_iterator::FallibleIterator as _;
use postgres_protocol::Oid;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use super::connect::{Canceller, connect};
use super::errors::{Fields, server_error, skipped_table, warning_code};
use super::values;
use super::wire::Wire;
use crate::driver::OWN_RESULT_BYTES;
use crate::value::Collector;
use crate::{Column, Error, ErrorKind, Rows, Statement, Value, Warnings};

/// The most statements that a session prepares under a name.
const MAX_NAMES: usize = 256;
/// A longer statement is unlikely to be repeated.
const MAX_NAMED_BYTES: usize = 8 << 10;
/// A longer parameter is not the name of a table or a function.
const MAX_NAME_BYTES: usize = 256;

/// The state of the session on the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Idle,
    InTransaction,
    /// A batch has not been answered in full.
    Busy,
}

/// Whether a statement stays prepared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    No,
    Yes,
}

pub(super) struct Client {
    wire: Wire,
    canceller: Canceller,
    status: Status,
    /// The statements of the batch, and the parameters that can be names.
    batch: String,
    prepared: HashMap<(String, Vec<Oid>), String>,
    names_used: usize,
    pub(super) warnings: Warnings,
}

impl Client {
    pub(super) async fn connect(server: &PostgresServer) -> Result<Self, Error> {
        let (wire, canceller) = connect(server).await?;
        Ok(Self {
            wire,
            canceller,
            status: Status::Idle,
            batch: String::new(),
            prepared: HashMap::new(),
            names_used: 0,
            warnings: Warnings::default(),
        })
    }

    pub(super) fn status(&self) -> Status {
        self.status
    }

    pub(super) fn process_id(&self) -> i32 {
        self.canceller.process_id
    }

    /// Drops the unsent batch, and stops relying on the prepared statements.
    pub(super) fn discard(&mut self) {
        self.wire.output.clear();
        self.batch.clear();
        self.prepared.clear();
    }

    /// Returns the session to its state after the login, as far as the server can.
    pub(super) async fn discard_all(&mut self) -> Result<(), Error> {
        self.discard();
        self.ask("DISCARD ALL", &[]).await?;
        (self.names_used, self.warnings) = (0, Warnings::default());
        Ok(())
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.wire.output.is_empty()
    }

    /// Adds a statement to the batch. The server refuses a text that has several.
    pub(super) fn queue(
        &mut self,
        text: &str,
        parameters: &[Value],
        reuse: Reuse,
    ) -> Result<(), Error> {
        // The server ignores surplus parameters that have declared types.
        if !parameters.is_empty() && !text.contains(&format!("${}", parameters.len())) {
            let message = format!(
                "the statement has no placeholder ${} for its last parameter",
                parameters.len()
            );
            return Err(Error::of_sqlstate("07001", message));
        }
        let name = self.parse(text, parameters, reuse)?;
        let output = &mut self.wire.output;
        let encode = |value, output: &mut _| Ok(values::encode(value, output)?);
        frontend::bind("", &name, None, parameters, encode, None, output)
            .map_err(|_| Error::invalid("the parameters are too large"))?;
        frontend::describe(b'P', "", output)?;
        Ok(frontend::execute("", 0, output)?)
    }

    /// Adds a statement that is only parsed and described.
    pub(super) fn queue_description(&mut self, statement: &Statement) -> Result<(), Error> {
        let name = self.parse(&statement.text, &statement.parameters, Reuse::No)?;
        Ok(frontend::describe(b'S', &name, &mut self.wire.output)?)
    }

    fn parse(&mut self, text: &str, parameters: &[Value], reuse: Reuse) -> Result<String, Error> {
        self.batch.extend([text, " "]);
        let texts = parameters.iter().filter_map(Value::as_str);
        for parameter in texts.filter(|text| text.len() <= MAX_NAME_BYTES) {
            self.batch.extend([parameter, " "]);
        }
        let types = parameters.iter().map(values::parameter_type);
        let mut name = String::new();
        if reuse == Reuse::Yes && text.len() <= MAX_NAMED_BYTES {
            let signature = (text.to_owned(), types.clone().collect());
            if let Some(known) = self.prepared.get(&signature) {
                return Ok(known.clone());
            }
            if self.names_used < MAX_NAMES {
                self.names_used += 1;
                name = format!("aedile_{}", self.names_used);
                self.prepared.insert(signature, name.clone());
            }
        }
        frontend::parse(&name, text, types, &mut self.wire.output)?;
        Ok(name)
    }

    /// Sends the batch, with one of this crate's own statements at its end.
    pub(super) async fn ask(&mut self, text: &str, parameters: &[Value]) -> Result<Rows, Error> {
        self.queue(text, parameters, Reuse::No)?;
        self.send(OWN_RESULT_BYTES).await
    }

    /// Sends the batch, which stops at its first error. Returns the last statement's result.
    pub(super) async fn send(&mut self, limit: usize) -> Result<Rows, Error> {
        frontend::sync(&mut self.wire.output);
        self.status = Status::Busy;
        self.wire.flush().await?;
        let mut refusal = None;
        let received = self.receive(limit, &mut refusal).await;
        self.batch.clear();
        let Some(refusal) = refusal else {
            return received;
        };
        // The rest of the batch was not prepared.
        self.discard();
        Err(match received {
            Ok(_) => refusal,
            // The server has said why it ends the session.
            Err(_) => refusal.with_kind(ErrorKind::Unavailable),
        })
    }

    async fn receive(&mut self, limit: usize, refusal: &mut Option<Error>) -> Result<Rows, Error> {
        let mut collector = Collector::new(limit);
        let mut types = Vec::new();
        let mut skipped = None;
        loop {
            match self.wire.receive(Some(&collector)).await? {
                Message::BindComplete | Message::ParameterDescription(_) => {
                    (collector, types) = (Collector::new(limit), Vec::new())
                }
                Message::RowDescription(body) => {
                    let fields: Vec<_> = body.fields().collect()?;
                    types = fields.iter().map(|field| field.type_oid()).collect();
                    let columns = fields.iter().map(|field| {
                        Column::new(field.name(), values::type_name(field.type_oid()))
                    });
                    collector.set_columns(columns.collect())?;
                }
                Message::DataRow(body) => {
                    let ranges: Vec<_> = body.ranges().collect()?;
                    let row = ranges.into_iter().zip(&types).map(|(range, &oid)| {
                        range.map_or(Value::Null, |range| {
                            values::decode(oid, &body.buffer()[range])
                        })
                    });
                    collector.push(row.collect())?;
                }
                Message::NoticeResponse(body) => {
                    let notice = Fields::read(body.fields());
                    if let Some(code) = warning_code(&notice) {
                        self.warnings.add(code, 1);
                    }
                    skipped = skipped.or_else(|| skipped_table(&notice));
                }
                Message::CommandComplete(body) => match body.tag()? {
                    "VACUUM" | "ANALYZE" | "CLUSTER" => *refusal = skipped.take(),
                    tag => collector.result.changed = changed(tag),
                },
                Message::ErrorResponse(body) => *refusal = Some(server_error(&body, &self.batch)),
                Message::CopyInResponse(_) | Message::CopyOutResponse(_) => {
                    return Err(Error::invalid("COPY is not supported"));
                }
                Message::ReadyForQuery(body) => {
                    self.status = match body.status() {
                        b'I' => Status::Idle,
                        _ => Status::InTransaction,
                    };
                    return Ok(collector.result);
                }
                _ => {}
            }
        }
    }

    pub(super) async fn close(mut self) {
        if self.status != Status::Busy {
            self.discard();
            frontend::terminate(&mut self.wire.output);
            self.wire.finish().await;
        // A pooler forwards the request only while this client is connected.
        } else if let Err(error) = self.canceller.cancel().await {
            tracing::debug!(%error, "cannot cancel a statement");
        }
    }
}

/// The count in a tag such as `INSERT 0 5`.
fn changed(tag: &str) -> u64 {
    let mut words = tag.split(' ');
    match (words.next(), words.next_back()) {
        (Some("INSERT" | "UPDATE" | "DELETE" | "MERGE"), Some(count)) => count.parse().unwrap_or(0),
        _ => 0,
    }
}
