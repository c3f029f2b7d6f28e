//! Marks that stay for now, whoever asks: what they name is held by an operator, or
//! they are too young.
//!
//! That is no conflict and no failure. A page of the destroyed queue leaves them
//! out, so that no plugin spends its time on them, and a delete is refused.
//!
//! # Held streams
//! A mark says nothing of streams, and the stream may be gone. What tells is the
//! object's own end, which names the streams that it holds parts of. It is read once
//! in a term, before the object is shown to any plugin, and only while a stream is
//! held.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use aedile_state::{ObjectId, Operation, State, StreamId};
use aedile_storage::{Contents, StorageError};

use super::guards::{LOOKS, lock};
use super::links::Look;
use super::{Guards, Item, LinkIndex, item};
use crate::backend::{Backend, BackendError};
use crate::control::hold::{Hold, Holds, holds, release};

/// How often holds that have an end are looked at.
const RELEASE: Duration = Duration::from_secs(10);
/// Objects that are read before the authority is asked again.
const BATCH: usize = 512;

/// Why a mark stays for now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stay {
    /// An operator holds what it names.
    Held(String),
    /// It is younger than the undelete window.
    Young,
}

impl Stay {
    /// The text for people.
    pub(crate) fn text(self) -> String {
        match self {
            Self::Held(text) => text,
            Self::Young => "it was marked too short a time ago (--min-age)".to_owned(),
        }
    }
}

/// What the marked objects hold of the streams that are held.
#[derive(Debug, Default)]
pub(super) struct Belongings {
    /// These streams are held.
    streams: BTreeSet<StreamId>,
    /// Objects that hold no part of them.
    free: HashSet<ObjectId>,
    /// Objects that do, or of which it cannot be told.
    held: HashMap<ObjectId, Owner>,
}

#[derive(Clone, Debug)]
enum Owner {
    Stream(StreamId),
    Unknown(String),
}

/// What a view says of marks that stay.
#[derive(Clone, Debug)]
pub(crate) struct Stays {
    holds: Holds,
    ripe: u64,
}

/// Why an object is held: by its id, or because a composite that is held links it.
fn kept<'a>(holds: &'a Holds, links: &LinkIndex, id: ObjectId) -> Option<&'a str> {
    if holds.objects.is_empty() {
        return None;
    }
    let mut of = std::iter::once(id).chain(links.linking(id));
    of.find_map(|id| holds.objects.get(&id)).map(String::as_str)
}

impl Stays {
    /// Whether no mark can stay because of it.
    pub(super) fn keeps_nothing(&self) -> bool {
        self.ripe == u64::MAX && self.holds.is_empty()
    }
}

impl<B: Backend> Guards<B> {
    /// The rules as this view has them.
    pub(crate) fn stays(&self, state: &State) -> Stays {
        Stays {
            holds: Holds::of(state),
            ripe: self.window.ripe(),
        }
    }

    /// Why the bytes of a marked object stay for now; none if nothing of this kind
    /// keeps them.
    pub(crate) fn stay(
        &self,
        stays: &Stays,
        state: &State,
        links: &LinkIndex,
        id: ObjectId,
    ) -> Option<Stay> {
        if stays.keeps_nothing() {
            return None;
        }
        let (place, operation) = state.mark(id)?;
        if place >= stays.ripe {
            return Some(Stay::Young);
        }
        if operation == Operation::KeepData || stays.holds.is_empty() {
            return None;
        }
        let holds = &stays.holds;
        if let Some(reason) = kept(holds, links, id) {
            return Some(Stay::Held(reason.to_owned()));
        }
        if operation == Operation::DeepDelete
            && !holds.objects.is_empty()
            && let Some(Look::Links(parts)) = links.known(id)
            && let Some((part, reason)) = parts
                .iter()
                .find_map(|&part| Some((part, kept(holds, links, part)?)))
        {
            return Some(Stay::Held(format!("its part {part}: {reason}")));
        }
        self.owner(holds, id).map(Stay::Held)
    }

    /// Why an object stays because of a stream that is held.
    fn owner(&self, holds: &Holds, id: ObjectId) -> Option<String> {
        let (first, reason) = holds.streams.first_key_value()?;
        let belongings = lock(&self.belongings);
        let known = belongings.streams.iter().eq(holds.streams.keys());
        if known && belongings.free.contains(&id) {
            return None;
        }
        Some(match belongings.held.get(&id).filter(|_| known) {
            Some(Owner::Stream(stream)) => {
                let reason = holds.streams.get(stream).unwrap_or(reason);
                format!("it holds a part of stream {stream}: {reason}")
            }
            Some(Owner::Unknown(why)) => {
                format!("{reason}, and whether it holds a part of it cannot be told: {why}")
            }
            None => format!("whether it holds a part of stream {first} is not known yet: {reason}"),
        })
    }

    /// Why a part stays although its composite may go: it is held itself, or with
    /// another composite, or its own mark is too young.
    pub(super) fn part_stays(
        &self,
        stays: &Stays,
        state: &State,
        links: &LinkIndex,
        part: ObjectId,
    ) -> Option<String> {
        if let Some(reason) = kept(&stays.holds, links, part) {
            return Some(reason.to_owned());
        }
        let (place, operation) = state.mark(part)?;
        let young = place >= stays.ripe && operation != Operation::KeepData;
        young.then(|| Stay::Young.text())
    }

    /// Objects that are held and dead, whose links are not known yet: what they link
    /// stays with them. Those of live composites are known anyway.
    pub(super) fn held_unread(&self, state: &State, links: &LinkIndex) -> Vec<ObjectId> {
        let dead = |id: &ObjectId| !state.is_live(*id) && !state.is_reserved(*id);
        let held = Holds::of(state).objects.into_keys();
        held.filter(|id| dead(id) && links.known(*id).is_none())
            .collect()
    }

    /// Find out which marked objects hold parts of streams that are held. Asks
    /// nothing while none is.
    pub(crate) async fn look_at_owners(&self, state: &State) -> Result<(), BackendError> {
        let streams: BTreeSet<StreamId> = Holds::of(state).streams.into_keys().collect();
        let unread: Vec<u64> = {
            let mut belongings = lock(&self.belongings);
            if belongings.streams != streams {
                *belongings = Belongings {
                    streams: streams.clone(),
                    ..Belongings::default()
                };
            }
            if streams.is_empty() {
                return Ok(());
            }
            belongings.free.retain(|&id| state.mark(id).is_some());
            belongings.held.retain(|&id, _| state.mark(id).is_some());
            state
                .marks_after(None)
                .filter(|(_, _, operation)| *operation != Operation::KeepData)
                .map(|(_, id, _)| id)
                .filter(|id| !belongings.free.contains(id) && !belongings.held.contains_key(id))
                .map(|id| id.0)
                .collect()
        };
        for batch in unread.chunks(BATCH) {
            self.authority()?;
            let look = self.backend.store().contents_many(batch, LOOKS);
            let found = self.look_at(look).await?;
            let mut belongings = lock(&self.belongings);
            if belongings.streams != streams {
                // Another tick has seen a newer view meanwhile.
                return Ok(());
            }
            for (id, found) in found {
                let owner = match found {
                    // It is asked again at the next tick, and stays until then.
                    Err(_) => continue,
                    Ok(Contents::Absent) => None,
                    Ok(Contents::Unreadable(why)) => Some(Owner::Unknown(why)),
                    Ok(Contents::Streams(of)) => {
                        let mut of = of.into_iter().map(StreamId);
                        of.find(|id| streams.contains(id)).map(Owner::Stream)
                    }
                };
                match owner {
                    None => drop(belongings.free.insert(ObjectId(id))),
                    Some(owner) => drop(belongings.held.insert(ObjectId(id), owner)),
                }
            }
        }
        Ok(())
    }

    /// Of orphans those that stay because of a stream that is held, and why.
    pub(super) async fn held_orphans(
        &self,
        state: &State,
        ids: &[ObjectId],
    ) -> Result<HashMap<ObjectId, String>, BackendError> {
        let held = Holds::of(state).streams;
        if held.is_empty() {
            return Ok(HashMap::new());
        }
        let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
        let look = self.backend.store().contents_many(&ids, LOOKS);
        let found = self.look_at(look).await?;
        let why = |found: Result<Contents, StorageError>| match found {
            Ok(Contents::Absent) => None,
            Ok(Contents::Streams(of)) => of
                .into_iter()
                .find_map(|id| held.get(&StreamId(id)))
                .cloned(),
            Ok(Contents::Unreadable(why)) => Some(why),
            Err(error) => Some(error.to_string()),
        };
        let held = found.into_iter();
        Ok(held
            .filter_map(|(id, found)| Some((ObjectId(id), why(found)?)))
            .collect())
    }

    /// Keep up the window, and end the holds whose time is over.
    pub(crate) async fn keep_stays(&self) -> Result<(), BackendError> {
        self.keep_window().await?;
        let timed = |hold: &Hold| hold.until.is_some();
        let holds = holds(&self.backend.latest().state);
        if !holds.iter().any(timed) || !self.is_release_due() {
            return Ok(());
        }
        self.authority()?;
        let now = self.backend.now().await?.0;
        let over = |hold: &&Hold| hold.until.is_some_and(|until| until <= now);
        let over: Vec<&Hold> = holds.iter().filter(over).collect();
        if over.is_empty() {
            return Ok(());
        }
        let ends = over.iter().map(|hold| release(hold)).collect();
        let answers = self.propose("aedile", ends).await?;
        let answered = over.iter().zip(answers.iter().map(item));
        for (hold, _) in answered.filter(|(_, item)| *item == Item::Applied) {
            tracing::warn!(reason = %hold.reason(), "no longer held: its time is over");
        }
        Ok(())
    }

    fn is_release_due(&self) -> bool {
        let now = self.boot();
        let mut again = lock(&self.release);
        let due = *again <= now;
        if due {
            *again = now + RELEASE;
        }
        due
    }

    /// The marks that are held, and why, as far as this holder knows.
    pub(crate) fn held(&self, state: &State) -> Vec<(ObjectId, Operation, String)> {
        let stays = self.stays(state);
        if stays.holds.is_empty() {
            return Vec::new();
        }
        let links = lock(&self.links);
        let mut marked: BTreeSet<ObjectId> = stays.holds.objects.keys().copied().collect();
        for id in marked.clone() {
            if let Some(Look::Links(parts)) = links.known(id) {
                marked.extend(&*parts);
            }
        }
        // Composites wait for a part that stays.
        for part in marked.clone() {
            marked.extend(links.linking(part));
        }
        marked.extend(lock(&self.belongings).held.keys());
        let held = |id| match self.stay(&stays, state, &links, id) {
            Some(Stay::Held(reason)) => Some((id, state.mark(id)?.1, reason)),
            _ => None,
        };
        marked.into_iter().filter_map(held).collect()
    }
}
