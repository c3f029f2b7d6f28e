//! The latest server-sent events of each stream, already serialized.

use aedile_clock::watch;
use bytes::Bytes;

#[derive(Debug, Default)]
pub(crate) struct Feeds {
    pub(crate) complete: watch::Sender<Update>,
    pub(crate) dashboard: watch::Sender<Update>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Update {
    /// A client gets it only if it has changed.
    pub(crate) roster: Bytes,
    pub(crate) overview: Bytes,
}
