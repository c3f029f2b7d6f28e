//! Dialect detection.
//!
//! Nothing in the data names its dialect, so every row and snapshot is decoded strictly
//! under each remaining candidate, and those that fail are dropped.
//!
//! `proposer` and `retention` have the same rows but different rules. Until a snapshot
//! separates them the state is computed under both, and the queries hide the marks on
//! which they disagree, so no caller can delete those objects.

use crate::codec::{DecodeError, Layout};
use crate::snapshot::decode;
use crate::{Dialect, DialectSet, Entry, ObjectId, Operation, Outcome, State};

/// What is known about the dialect of the log that a state was read from.
#[derive(Clone, Debug)]
pub(crate) struct Detection {
    /// The dialects that fit all data read so far. Never empty.
    candidates: DialectSet,
    configured: Option<Dialect>,
    /// The operator vouches for the dialect.
    trusted: bool,
    /// A replayed state has matched a snapshot of this cluster.
    verified: bool,
    /// Whether a row has ruled out the intermediate formats `fence` and `epochs`.
    senders_seen: bool,
    /// The state under the other candidate's rules, while two with senders remain.
    pub(crate) alternative: Option<Box<State>>,
}

impl Default for Detection {
    fn default() -> Self {
        Self {
            candidates: DialectSet::all(),
            configured: None,
            trusted: false,
            verified: false,
            senders_seen: false,
            alternative: None,
        }
    }
}

/// Detection is local knowledge, not replicated state: it takes no part in equality.
impl PartialEq for Detection {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Detection {}

impl Detection {
    /// The dialect to follow among non-empty `candidates`.
    fn choose(&self, candidates: DialectSet) -> Result<Dialect, DecodeError> {
        match self.configured {
            Some(configured) if candidates.contains(configured) => Ok(configured),
            Some(configured) => Err(DecodeError::WrongDialect {
                configured,
                found: candidates,
            }),
            // Of those with senders the newest: objects that it trims may be gone
            // already, and must not look like lost live data.
            None => {
                let oldest = candidates.iter().find(|dialect| !dialect.has_senders());
                Ok(oldest.or(candidates.iter().last()).unwrap_or_default())
            }
        }
    }

    /// The candidate whose rules must be followed in addition to those of `chosen`.
    fn alternative_to(&self, chosen: Dialect) -> Option<Dialect> {
        if self.trusted && self.configured.is_some() {
            return None;
        }
        let same_rows =
            |other: &Dialect| *other != chosen && Layout::of(*other) == Layout::of(chosen);
        self.candidates.iter().find(same_rows)
    }
}

impl State {
    /// The state of an empty log whose dialect is yet to be detected.
    ///
    /// Data that contradicts `configured` is an error. `trusted` takes the place of
    /// verification and, together with `configured`, settles an ambiguous dialect.
    pub fn detecting(configured: Option<Dialect>, trusted: bool) -> Self {
        let detection = Detection {
            configured,
            trusted,
            ..Detection::default()
        };
        Self::assemble(configured.unwrap_or_default(), detection, |dialect| Self {
            dialect,
            ..Self::default()
        })
    }

    /// Combines the states that `under` gives for `chosen` and for its alternative.
    fn assemble(
        chosen: Dialect,
        mut detection: Detection,
        under: impl Fn(Dialect) -> Self,
    ) -> Self {
        detection.alternative = detection
            .alternative_to(chosen)
            .map(|other| Box::new(under(other)));
        Self {
            detection,
            ..under(chosen)
        }
    }

    /// This state as one candidate alone has it. Candidates without an alternative
    /// state differ only in their snapshot layout.
    #[must_use]
    pub fn under(&self, dialect: Dialect) -> Self {
        let alternative = self.detection.alternative.as_deref();
        let source = alternative
            .filter(|other| other.dialect == dialect)
            .unwrap_or(self);
        Self {
            dialect,
            detection: Detection::default(),
            ..source.clone()
        }
    }

    /// Keeps only these candidates. A set that would leave none changes nothing.
    ///
    /// # Errors
    /// The configured dialect is ruled out.
    pub fn narrow(&mut self, fitting: DialectSet) -> Result<(), DecodeError> {
        let candidates = self
            .candidates()
            .filter(|dialect| fitting.contains(dialect));
        if candidates != self.candidates() && !candidates.is_empty() {
            let chosen = self.detection.choose(candidates)?;
            let detection = Detection {
                candidates,
                ..self.detection.clone()
            };
            *self = Self::assemble(chosen, detection, |dialect| self.under(dialect));
        }
        Ok(())
    }

    /// Decodes the next log row and drops the candidates that it rules out. The caller
    /// applies the entries.
    ///
    /// # Errors
    /// The row fits no candidate, or not the configured one. The state is unchanged.
    pub fn read_row(&mut self, payload: &[u8]) -> Result<Vec<Entry>, DecodeError> {
        let current = Layout::of(self.dialect);
        let (layout, entries) = match current.decode(payload) {
            Ok(entries) => (current, entries),
            Err(error) => {
                let mut others = self.candidates().iter().map(Layout::of);
                others
                    .find_map(|layout| Some((layout, layout.decode(payload).ok()?)))
                    .ok_or_else(|| {
                        self.intermediate_row(payload)
                            .map_or(error, DecodeError::Intermediate)
                    })?
            }
        };
        let fits = |other: Layout| {
            other.includes(layout) || other.decode(payload).is_ok_and(|read| read == entries)
        };
        self.narrow(
            self.candidates()
                .filter(|dialect| fits(Layout::of(dialect))),
        )?;
        if self.dialect.has_senders() && !self.detection.senders_seen {
            self.detection.senders_seen = !fits(Layout::Epochs);
        }
        Ok(entries)
    }

    /// [Reads](Self::read_row) and applies the next log row: one outcome for each entry.
    pub fn apply_row(&mut self, payload: &[u8]) -> Result<Vec<Outcome>, DecodeError> {
        let entries = self.read_row(payload)?;
        Ok(entries
            .iter()
            .map(|entry| self.apply_entry(entry))
            .collect())
    }

    /// The unsupported development format that fits this row and the data before it.
    fn intermediate_row(&self, payload: &[u8]) -> Option<&'static str> {
        let fits = |layout: Layout| layout.decode(payload).is_ok();
        if self.candidates().contains(Dialect::Kafka) && fits(Layout::Swap) {
            return Some("`swap`");
        }
        if self.detection.senders_seen || !self.candidates().contains(Dialect::Proposer) {
            return None;
        }
        match (fits(Layout::Fence), fits(Layout::Epochs)) {
            (true, true) => Some("`fence` or `epochs`"),
            (true, false) => Some("`fence`"),
            (false, true) => Some("`epochs`"),
            (false, false) => None,
        }
    }

    /// Decodes a later snapshot of the same log, keeping what is known of its dialect and
    /// of the sizes of marked objects.
    ///
    /// # Errors
    /// The snapshot fits no candidate, or not the configured one.
    pub fn restore(&self, payload: &[u8]) -> Result<Self, DecodeError> {
        let prefix = decode::prefix(payload)?;
        let mut decoded: Vec<Self> = Vec::new();
        let mut errors = Vec::new();
        for dialect in self.candidates().iter() {
            let result = match decoded.last() {
                Some(base) if dialect == Dialect::Auth => Ok(base.under(dialect)),
                _ => decode::finish(dialect, prefix.clone()).map(|state| state.inherit_sizes(self)),
            };
            match result {
                Ok(state) => decoded.push(state),
                Err(error) => errors.push(error),
            }
        }
        let Some(first) = decoded.first() else {
            return Err(snapshot_error(payload, errors));
        };
        let candidates = decoded.iter().map(Self::dialect).collect();
        let chosen = self.detection.choose(candidates)?;
        let detection = Detection {
            candidates,
            ..self.detection.clone()
        };
        Ok(Self::assemble(chosen, detection, |dialect| {
            decoded
                .iter()
                .find(|state| state.dialect == dialect)
                .unwrap_or(first)
                .clone()
        }))
    }

    /// The candidates under which this state encodes to exactly this snapshot.
    pub fn matching_dialects(&self, snapshot: &[u8]) -> DialectSet {
        let current = self.encode_snapshot() == snapshot;
        self.candidates().filter(|dialect| {
            if dialect == self.dialect || (dialect.is_prerelease() && self.dialect.is_prerelease())
            {
                current
            } else {
                self.under(dialect).encode_snapshot() == snapshot
            }
        })
    }

    /// The dialects that fit all data read so far.
    pub fn candidates(&self) -> DialectSet {
        self.detection.candidates
    }

    /// The dialect that the operator configured, if any.
    pub fn configured_dialect(&self) -> Option<Dialect> {
        self.detection.configured
    }

    /// Whether the data so far also fits an unsupported intermediate format, whose
    /// nodes would halt on a row written in this dialect.
    pub fn may_be_intermediate(&self) -> bool {
        self.dialect.has_senders()
            && self.candidates().contains(Dialect::Proposer)
            && !self.detection.senders_seen
            && self.detection.configured.is_none()
    }

    /// Whether two dialects with different rules still fit the log.
    pub fn is_ambiguous(&self) -> bool {
        self.detection.alternative.is_some()
    }

    /// Records that a replayed state has matched a snapshot of this cluster.
    pub fn set_verified(&mut self) {
        self.detection.verified = true;
    }

    /// Whether the rules are known well enough to delete what PicoMQ has not marked:
    /// the dialect is unambiguous, and is pre-release, verified or trusted.
    pub fn is_dialect_confirmed(&self) -> bool {
        !self.is_ambiguous()
            && (self.dialect.is_prerelease() || self.detection.verified || self.detection.trusted)
    }

    /// How many marks are hidden because the candidates disagree on them.
    pub fn disputed_marks(&self) -> usize {
        if !self.is_ambiguous() {
            return 0;
        }
        self.marks
            .iter()
            .filter(|&(_, &(id, operation))| self.is_disputed(id, operation))
            .count()
    }

    /// A sequence number that no later mark is below, whichever candidate remains. The
    /// candidates number their marks differently once they have disagreed on one.
    pub fn lowest_next_mark_seq(&self) -> u64 {
        let others = self.detection.alternative.iter();
        others.fold(self.next_mark_seq(), |lowest, other| {
            lowest.min(other.next_mark_seq())
        })
    }

    /// Like [`State::mark`], with the highest sequence number that any candidate gives it.
    pub fn youngest_mark(&self, id: ObjectId) -> Option<(u64, Operation)> {
        let (seq, operation) = self.mark(id)?;
        let other = self.detection.alternative.as_ref();
        let theirs = other.and_then(|other| other.stored_mark(id));
        Some((theirs.map_or(seq, |theirs| seq.max(theirs.0)), operation))
    }

    /// Whether the object has one of the [disputed marks](Self::disputed_marks).
    pub fn has_disputed_mark(&self, id: ObjectId) -> bool {
        self.stored_mark(id)
            .is_some_and(|(_, operation)| self.is_disputed(id, operation))
    }

    pub(crate) fn is_disputed(&self, id: ObjectId, operation: Operation) -> bool {
        self.detection.alternative.as_ref().is_some_and(|other| {
            other.stored_mark(id).is_none_or(|(_, theirs)| theirs != operation)
                || other.is_live(id) != self.is_live(id)
                // A composite that only one candidate has may share its parts.
                || (operation == Operation::DeepDelete && other.composites != self.composites)
        })
    }
}

/// Why a snapshot fits no candidate: the error of the one that read furthest.
fn snapshot_error(payload: &[u8], errors: Vec<DecodeError>) -> DecodeError {
    // A `fence` snapshot is a `proposer` snapshot without the final epoch list.
    let completed = State::decode_snapshot_in(Dialect::Proposer, &[payload, &[0; 8]].concat());
    if completed.is_ok_and(|state| state.nodes.len() > 0) {
        return DecodeError::Intermediate("`fence`");
    }
    let position = |error: &DecodeError| match error {
        DecodeError::Corrupt { at, .. } => *at,
        _ => 0,
    };
    errors
        .into_iter()
        .rev()
        .max_by_key(position)
        .expect("there is always a candidate")
}
