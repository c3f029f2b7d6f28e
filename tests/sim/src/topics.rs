//! PicoMQ's name registry, in the layout of each dialect.

use aedile_state::{Command, Dialect, StreamId};
use serde_json::{Value, json};

/// What a stream is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Records that the retention rules let Aedile trim.
    Logs,
    /// Records under a longer prefix, which must be kept.
    Audit,
    /// A consumer group's offsets, which must be kept whatever the rules say.
    Group,
}

/// Trims everything to about two objects, except audit records.
pub(crate) fn retention_rules() -> Value {
    json!({"rules": [
        {"streams": "/", "max-bytes": 250},
        {"streams": "/logs/audit/", "max-age": "365d"},
    ]})
}

/// The keys and values that register a stream.
fn entries(dialect: Dialect, StreamId(id): StreamId, purpose: Purpose) -> Vec<(String, Vec<u8>)> {
    let mut pointer = [&[1][..], &id.to_be_bytes()].concat();
    let name = match purpose {
        Purpose::Logs => format!("logs/{id}"),
        Purpose::Audit => format!("logs/audit/{id}"),
        Purpose::Group => format!("_sys/groups/{id:02x}"),
    };
    let mut entries = Vec::new();
    let key = if !dialect.has_senders() {
        // No content type, expiry, deadline or producers.
        pointer.extend([0; 4 + 9 + 9 + 1 + 8 + 4 + 1 + 4]);
        format!("/{name}")
    } else if purpose == Purpose::Group {
        format!("log/group/{id:02x}")
    } else {
        // Spelled as by a Kafka client.
        let dotted = name.replace('/', ".");
        let record = [
            &[if dialect.has_retention() { 3 } else { 1 }][..],
            &u128::from(id).to_be_bytes(),
            &(dotted.len() as u32 + 1).to_be_bytes(),
            b"/",
            dotted.as_bytes(),
            // One partition, no content type, no expiry, not sealed, and no schema or retention.
            &1_u32.to_be_bytes(),
            &vec![0; 4 + 9 + 9 + 8 + 2 + if dialect.has_retention() { 18 } else { 2 }],
        ];
        entries.push((format!("topic/{dotted}"), record.concat()));
        format!("log/partition/{id:032x}/0")
    };
    if !dialect.is_prerelease() {
        entries.push((format!("idx/sid/{id}"), key.clone().into_bytes()));
    }
    entries.push((key, pointer));
    entries
}

/// The commands that give a stream its name.
pub fn register(dialect: Dialect, stream: StreamId, purpose: Purpose) -> Vec<Command> {
    let entries = entries(dialect, stream, purpose).into_iter();
    entries
        .map(|(key, value)| Command::PutKv { key, value })
        .collect()
}

/// The commands that remove a stream's name.
pub fn unregister(dialect: Dialect, stream: StreamId) -> Vec<Command> {
    let purposes = [Purpose::Logs, Purpose::Audit, Purpose::Group].into_iter();
    let entries = purposes.flat_map(|purpose| entries(dialect, stream, purpose));
    entries.map(|(key, _)| Command::DeleteKv { key }).collect()
}
