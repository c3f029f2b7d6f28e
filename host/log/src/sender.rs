//! How this client's commands are written: in which dialect, and in whose name.

use aedile_state::codec::{self, EncodeError};
use aedile_state::{
    Action, Command, Dialect, Entry, NodeId, Registration, Rejection, Sender, State,
};

use crate::{Answer, LogError};

/// The sender on a log in which no PicoMQ node has registered yet.
pub(crate) const PLACEHOLDER: NodeId = NodeId(i32::MAX);

/// In whose name commands are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    /// The dialect has no senders.
    Anonymous,
    /// A live PicoMQ node.
    Borrowed(Sender),
    /// This client. Each row registers the id with 0 slots and ends by fencing it,
    /// so it needs no heartbeats and is never seen as a live node.
    Own(Sender),
}

/// Everything that decides the bytes of a row, apart from its commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Encoding {
    pub(crate) dialect: Dialect,
    pub(crate) identity: Identity,
}

impl Encoding {
    /// The encoding for the rows that follow this state.
    pub(crate) fn choose(state: &State, own: Option<NodeId>) -> Result<Self, LogError> {
        let dialect = state.dialect();
        let identity = if dialect.has_senders() {
            identity(state, own).map_err(|reason| LogError::NotAppended { reason })?
        } else {
            Identity::Anonymous
        };
        Ok(Self { dialect, identity })
    }

    /// The payload of a row with these commands.
    pub(crate) fn row(self, commands: Vec<Command>) -> Result<Vec<u8>, EncodeError> {
        let sender = self.sender();
        let mut entries: Vec<_> = commands
            .into_iter()
            .map(|command| Entry::new(command, sender))
            .collect();
        if let Identity::Own(own) = self.identity {
            let action = Action::RegisterNode(Box::new(Registration::new(own, "", 0)));
            entries.insert(
                0,
                Entry {
                    sender: None,
                    action,
                },
            );
            let action = Action::FenceNode {
                target: own,
                heartbeats: 0,
            };
            entries.push(Entry { sender, action });
        }
        codec::encode_row(self.dialect, &entries)
    }

    /// Whether a command failed only because the chosen sender restarted or was fenced.
    pub(crate) fn lost_sender(self, command: &Command, answer: &Answer) -> bool {
        let rejection =
            |sender: Sender| Answer::Rejected(Rejection::NodeEpochMismatch { node: sender.node });
        !command.names_sender() && self.sender().map(rejection).as_ref() == Some(answer)
    }

    fn sender(self) -> Option<Sender> {
        match self.identity {
            Identity::Anonymous => None,
            Identity::Borrowed(sender) | Identity::Own(sender) => Some(sender),
        }
    }
}

fn identity(state: &State, own: Option<NodeId>) -> Result<Identity, String> {
    if state.may_be_intermediate() {
        return Err(
            "the log may still be in an unsupported intermediate format; wait for a \
                    PicoMQ node to write to it, or set --dialect"
                .to_owned(),
        );
    }
    let ours = |id| id == PLACEHOLDER || Some(id) == own;
    let serves = |id| {
        state
            .node(id)
            .is_some_and(|node| node.slots > 0 || !node.http_address.is_empty())
    };
    if let Some((node, row)) = state.live_nodes().find(|&(id, _)| !ours(id) || serves(id)) {
        return Ok(Identity::Borrowed(Sender {
            node,
            epoch: row.epoch,
        }));
    }
    let unstarted = state.nodes_after(None).all(|(id, _)| id == PLACEHOLDER);
    match own.or(unstarted.then_some(PLACEHOLDER)) {
        None => Err(
            "no PicoMQ node is live, and this dialect accepts commands only from a live \
                     node; start one, or set --sender-id to an unused node id"
                .to_owned(),
        ),
        Some(node) if node == NodeId::NONE || serves(node) => Err(format!(
            "node id {node} belongs to PicoMQ; set --sender-id to an unused node id"
        )),
        Some(node) => {
            let epoch = next_epoch(state, node);
            Ok(Identity::Own(Sender { node, epoch }))
        }
    }
}

/// The lowest epoch that a registration after this state keeps. A lower one is raised, and the
/// rest of its row is then rejected, including the fence.
pub(crate) fn next_epoch(state: &State, node: NodeId) -> i64 {
    state
        .node(node)
        .map_or(0, |row| row.epoch.saturating_add(1))
}

/// Why a client with these options cannot append after this state, if it cannot.
pub fn write_obstacle(state: &State, options: crate::DialectOptions) -> Option<String> {
    state
        .dialect()
        .has_senders()
        .then(|| identity(state, options.sender_id).err())
        .flatten()
}
