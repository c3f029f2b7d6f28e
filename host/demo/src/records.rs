//! The append-only JSON Lines files that the verifier reads.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::marker::PhantomData;
use std::path::Path;

use anyhow::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A record of data that the writer created. A later entry for the same item replaces an
/// earlier one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub(crate) enum Ledger {
    /// A data object.
    Object {
        /// The id assigned by the log.
        id: u64,
        /// SHA-256 of its bytes, in hexadecimal.
        sha256: String,
        /// Size in bytes.
        bytes: u64,
        /// The expected final state.
        fate: Expected,
        /// The operation that led to this state.
        why: String,
    },
    /// A file that is not a data object and must not be touched.
    Foreign {
        /// Its key.
        key: String,
        /// SHA-256 of its bytes.
        sha256: String,
    },
    /// An entry of the key-value map.
    Key {
        /// The key.
        key: String,
        /// Whether the expiry rule matches the key.
        expires: bool,
    },
    /// A stream id that was acknowledged.
    Stream {
        /// The id.
        id: u64,
    },
}

/// An object's expected final state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Expected {
    /// In the catalog.
    Live,
    /// In the catalog, although a mark names it.
    Conflict,
    /// Destroyed: its data must be deleted.
    Destroyed,
    /// Destroyed, but its bytes belong to another object now.
    Kept,
    /// Uploaded under a reservation that expires during the demo.
    Abandoned,
    /// Uploaded under a reservation that outlasts the demo.
    Reserved,
}

/// What the observer saw, with the database's time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub(crate) enum Observed {
    /// The lease row has changed.
    Lease {
        /// When it was read, in Unix milliseconds.
        at: i64,
        /// When the previous value was last seen.
        before: i64,
        /// Its holder.
        holder: String,
        /// Its epoch.
        epoch: u64,
        /// Its expiry, in Unix milliseconds.
        expires: i64,
    },
    /// A node's row has changed.
    Node {
        /// When it was read, in Unix milliseconds.
        at: i64,
        /// The node.
        node: String,
        /// When its process began, in Unix milliseconds.
        started: i64,
        /// Its plugins: name, version, digest.
        plugins: Vec<(String, String, String)>,
    },
}

/// A signal that the driver sent to a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Action {
    /// When, by the database's clock, in Unix milliseconds.
    pub(crate) at: i64,
    /// How the node was stopped.
    pub(crate) deed: ActionKind,
    /// The node's name.
    pub(crate) node: String,
    /// Epoch of the lease at that moment.
    pub(crate) epoch: u64,
    /// Number of destroyed objects not yet deleted.
    pub(crate) left: u64,
}

/// How a node was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ActionKind {
    /// Killed by SIGKILL.
    Kill,
    /// Stopped by SIGTERM.
    Stop,
}

/// Appends lines to a file.
#[derive(Debug)]
pub(crate) struct Appender<T> {
    file: File,
    kind: PhantomData<fn(T)>,
}

impl<T: Serialize> Appender<T> {
    /// Opens or creates a file.
    pub(crate) fn open(path: &Path) -> anyhow::Result<Self> {
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(path)
            .with_context(|| format!("cannot open {}", path.display()))?;
        Ok(Self {
            file,
            kind: PhantomData,
        })
    }

    /// Append lines, in one write.
    pub(crate) fn append<'a>(
        &mut self,
        lines: impl IntoIterator<Item = &'a T>,
    ) -> anyhow::Result<()>
    where
        T: 'a,
    {
        let mut bytes = Vec::new();
        for line in lines {
            serde_json::to_writer(&mut bytes, line)?;
            bytes.push(b'\n');
        }
        self.file.write_all(&bytes)?;
        Ok(())
    }
}

/// Read all lines of a file.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Vec<T>> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let mut lines = Vec::new();
    for (number, line) in BufReader::new(file).lines().enumerate() {
        let line = line.with_context(|| format!("cannot read {}", path.display()))?;
        let value = serde_json::from_str(&line)
            .with_context(|| format!("{}:{}: invalid demo record", path.display(), number + 1))?;
        lines.push(value);
    }
    Ok(lines)
}
