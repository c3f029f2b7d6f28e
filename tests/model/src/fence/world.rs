//! The fencing model's state: a database, two Aedile nodes, a PicoMQ node and the appends
//! in flight.

use super::client::{Client, Pending, Settling};
use super::database::{
    Append, Bounds, Database, Lease, NATIVE, Node, Position, Refusal, Row, Stage,
};
use super::setup::{Setup, Variant};
use super::tailer::Tailer;

/// The maximum replica lag, in commits.
const LAG: usize = 2;

/// Safety violations, recorded by the transition that causes them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Breaches {
    /// A fenced row committed after its term ended.
    pub after_its_term: bool,
    /// An Aedile row committed at an index where it will never be read.
    pub below: bool,
    /// An Aedile row committed without its predecessor.
    pub alone: bool,
}

/// How many more events of each kind may occur.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Lease acquisitions.
    pub terms: u8,
    /// Rows of the PicoMQ node.
    pub native_rows: u8,
    /// Snapshots.
    pub snapshots: u8,
    /// Lost replies.
    pub lost: u8,
    /// Failovers that lose commits.
    pub failovers: u8,
}

/// A state of the model.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct World {
    /// The committed database state.
    pub database: Database,
    /// The Aedile nodes.
    pub clients: [Client; 2],
    /// The PicoMQ node's view of the log.
    pub native: Tailer,
    /// The appends in flight.
    pub appends: Vec<Append>,
    /// The remaining event budget.
    pub left: Budget,
    /// The number of lease acquisitions so far.
    pub terms: u8,
    /// The database before each recent commit. Kept only while a failover is possible.
    pub past: Vec<Database>,
    /// Whether a failover has lost commits.
    pub forgot: bool,
    /// Whether a PicoMQ row has committed below a snapshot.
    pub stray: bool,
    /// The safety violations so far.
    pub breaches: Breaches,
}

impl World {
    /// Creates the initial state.
    pub fn new(setup: &Setup) -> Self {
        Self {
            left: Budget {
                terms: setup.terms,
                native_rows: setup.native_rows,
                snapshots: setup.snapshots,
                lost: setup.lost,
                failovers: setup.failovers,
            },
            ..Self::default()
        }
    }

    /// Whether an append holds a lock on the lease row.
    pub fn lease_is_locked(&self, variant: Variant) -> bool {
        let locks = !matches!(
            variant,
            Variant::FenceInOldSnapshot | Variant::FenceUnlocked
        );
        locks && self.appends.iter().any(|a| a.stage == Stage::Checked)
    }

    /// Whether an append would wait for another's commit to insert its row.
    pub fn is_blocked(&self, index: usize) -> bool {
        let mut others = self.appends.iter();
        others.any(|a| a.index == index && matches!(a.stage, Stage::Inserted | Stage::Checked))
    }

    /// Grants the lease to `node`.
    pub fn acquire(&mut self, node: Node) {
        self.keep();
        self.left.terms -= 1;
        self.terms += 1;
        let known = self.clients.get(node).map_or(0, |client| client.known);
        let epoch = self.database.lease.epoch.max(known) + 1;
        self.database.lease = Lease {
            holder: Some(node),
            epoch,
            term: self.terms,
        };
        if let Some(client) = self.clients.get_mut(node) {
            client.known = epoch;
            client.term = Some((epoch, self.terms));
        }
    }

    /// Sends a new row from `node`, to the end of the log or after the last row it knows.
    pub fn send(&mut self, node: Node, to_end: bool) {
        let client = &mut self.clients[node];
        let Some((epoch, term)) = client.term else {
            return;
        };
        client.made += 1;
        let pending = Pending {
            row: Row {
                writer: node,
                number: client.made,
                term,
            },
            epoch,
            after: client.known_index(),
            lost: false,
            settling: Settling::Waiting,
        };
        self.launch(node, pending, to_end);
    }

    /// Resends the pending row to the end of the log.
    pub fn resend(&mut self, node: Node, variant: Variant) {
        let client = &self.clients[node];
        if let Some(mut pending) = client.pending {
            if !pending.lost || variant == Variant::SearchStartMoves {
                pending.after = client.known_index();
            }
            pending.settling = Settling::Waiting;
            self.launch(node, pending, true);
        }
    }

    fn launch(&mut self, node: Node, pending: Pending, to_end: bool) {
        let client = &mut self.clients[node];
        client.pending = Some(pending);
        let tailer = &client.tailer;
        self.appends.push(Append {
            node,
            index: pending.after + 1,
            bounds: to_end.then(|| Bounds {
                after: pending.after,
                applied: tailer.view.len(),
                anchor: tailer.view.last().copied().filter(|_| tailer.applied),
                seen: tailer.seen,
                same_server: !client.blind,
            }),
            row: pending.row,
            epoch: pending.epoch,
            stage: if to_end { Stage::Sent } else { Stage::Placed },
            abandoned: false,
            opened: None,
        });
        // Their order means nothing, so keep one order to avoid equivalent states.
        self.appends.sort_by_key(|append| append.node);
    }

    /// Chooses the index after the last committed row.
    pub fn choose(&mut self, at: usize) {
        self.appends[at].index = self.database.tip() + 1;
        self.appends[at].stage = Stage::Placed;
    }

    /// Opens an append's transaction early, capturing the lease and the snapshot index.
    pub fn open(&mut self, at: usize) {
        self.appends[at].opened = Some((self.database.lease, self.database.covered()));
    }

    /// Inserts an append's row. If the index is taken, the append fails or gets another.
    pub fn insert(&mut self, at: usize) {
        let append = &mut self.appends[at];
        if !self.database.rows.contains_key(&append.index) {
            append.stage = Stage::Inserted;
        } else if let Some(bounds) = append.bounds {
            (append.index, append.stage) = (bounds.after + 1, Stage::Sent);
        } else {
            self.refuse(at, Refusal::NoPlace);
        }
    }

    /// Why an append may not commit at the index that the database chose, if it may not.
    fn verdict(&self, append: &Append, bounds: Bounds, variant: Variant) -> Option<Refusal> {
        let database = &self.database;
        let earlier = (bounds.after + 1..append.index)
            .find(|index| database.rows.get(index) == Some(&append.row))
            .filter(|_| variant != Variant::ResentElsewhere);
        if let Some(index) = earlier {
            Some(Refusal::Duplicate(index))
        } else if database.covered() > bounds.after && variant != Variant::SearchesTruncatedRows {
            Some(Refusal::Covered)
        } else {
            (!database.continues(bounds, append.index)).then_some(Refusal::Stale)
        }
    }

    /// Checks an append's preconditions, each of which is read by a separate statement
    /// after the insert.
    pub fn check(&mut self, at: usize, variant: Variant) {
        let append = &self.appends[at];
        let database = &self.database;
        let (mut lease, mut covered) = (database.lease, database.covered());
        if let Some((old_lease, old_covered)) = append.opened {
            match variant {
                Variant::FenceInOldSnapshot => lease = old_lease,
                Variant::SnapshotReadFirst => covered = old_covered,
                _ => {}
            }
        }
        let follows = database.has_predecessor(append.index)
            || variant == Variant::PredecessorUnchecked
            || (variant == Variant::SnapshotReadFirst && covered == append.index - 1);
        let refusal = match append.bounds {
            Some(bounds) => self.verdict(append, bounds, variant),
            None => (covered >= append.index || !follows).then_some(Refusal::NoPlace),
        };
        if let Some(refusal) = refusal {
            self.refuse(at, refusal);
        } else if lease.holder != Some(append.node) || lease.epoch != append.epoch {
            self.refuse(at, Refusal::FencedOut);
        } else {
            self.appends[at].stage = Stage::Checked;
        }
    }

    /// Commits an append. `reply` determines whether the client learns of it.
    pub fn commit(&mut self, at: usize, reply: Reply) {
        self.keep();
        let append = self.appends.remove(at);
        let breaches = &mut self.breaches;
        breaches.after_its_term |= self.database.lease.term != append.row.term;
        breaches.alone |= !self.database.has_predecessor(append.index);
        breaches.below |= self.database.commit(append.index, append.row) == Position::Below;
        let client = &mut self.clients[append.node];
        match (&mut client.pending, reply) {
            _ if append.abandoned => {}
            (Some(pending), Reply::Lost) => {
                self.left.lost -= 1;
                pending.settling = Settling::Resend;
                pending.lost = true;
            }
            _ => client.landed(append.row, append.index),
        }
    }

    /// Makes the client time out on an append, which stays in flight.
    pub fn give_up_waiting(&mut self, at: usize) {
        self.left.lost -= 1;
        self.appends[at].abandoned = true;
        let node = self.appends[at].node;
        if let Some(pending) = &mut self.clients[node].pending {
            pending.settling = Settling::Resend;
            pending.lost = true;
        }
    }

    fn refuse(&mut self, at: usize, refusal: Refusal) {
        let append = self.appends.remove(at);
        if append.abandoned {
            return;
        }
        let client = &mut self.clients[append.node];
        let Some(pending) = &mut client.pending else {
            return;
        };
        match refusal {
            Refusal::Duplicate(index) => client.landed(append.row, index),
            Refusal::FencedOut => {
                client.term = client.term.filter(|(epoch, _)| *epoch != append.epoch);
                client.pending = None;
            }
            // The outcome is unknown.
            Refusal::Covered if pending.lost => client.pending = None,
            Refusal::Covered | Refusal::Stale => {
                pending.settling = Settling::Resend;
                client.last = 0;
            }
            Refusal::NoPlace => pending.settling = Settling::Resend,
        }
    }

    /// Polls the log for an Aedile node.
    pub fn look(&mut self, node: Node, variant: Variant) {
        let client = &mut self.clients[node];
        client.blind = false;
        match variant {
            Variant::TrustingTailer => client.tailer.trust(&self.database),
            _ => client.tailer.look(&self.database),
        }
    }

    /// Polls the log for the PicoMQ node.
    pub fn native_look(&mut self) {
        self.native.trust(&self.database);
    }

    /// Appends a PicoMQ row after that node's last applied row, without any checks.
    pub fn native_append(&mut self) {
        self.keep();
        let index = self.native.view.len() + 1;
        let row = Row {
            writer: NATIVE,
            number: self.left.native_rows,
            term: 0,
        };
        self.left.native_rows -= 1;
        let position = self.database.commit(index, row);
        self.stray |= position == Position::Below;
    }

    /// Stores a node's view as the snapshot.
    pub fn store_snapshot(&mut self, view: Vec<Row>) {
        self.keep();
        self.left.snapshots -= 1;
        self.database.snapshot = Some(view);
        self.database.truncating = true;
    }

    /// Deletes the rows that the snapshot covers.
    pub fn truncate(&mut self) {
        self.keep();
        let covered = self.database.covered();
        self.database.rows.retain(|index, _| *index > covered);
        self.database.truncating = false;
    }

    /// Promotes a replica that lacks the last `back + 1` commits. Uncommitted appends and
    /// open connections are lost.
    pub fn fail_over(&mut self, back: usize) {
        self.left.failovers -= 1;
        let at = self.past.len() - 1 - back;
        self.database = self.past.swap_remove(at);
        self.past.clear();
        self.forgot = true;
        for append in std::mem::take(&mut self.appends) {
            if let Some(pending) = &mut self.clients[append.node].pending
                && !append.abandoned
            {
                pending.settling = Settling::Resend;
                pending.lost = true;
            }
        }
        for client in &mut self.clients {
            client.blind = true;
        }
    }

    fn keep(&mut self) {
        if self.left.failovers > 0 {
            self.past.push(self.database.clone());
            if self.past.len() > LAG {
                self.past.remove(0);
            }
        }
    }
}

/// Whether the reply to a commit arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The client receives the reply.
    Arrives,
    /// The reply is lost.
    Lost,
}

impl Client {
    fn landed(&mut self, row: Row, index: usize) {
        self.last = index;
        let pending = self.pending.take();
        self.settled |= pending.is_some_and(|pending| pending.lost);
        self.acknowledged.push(row.number);
    }

    /// The highest index known to be taken.
    fn known_index(&self) -> usize {
        self.last.max(self.tailer.view.len())
    }
}
