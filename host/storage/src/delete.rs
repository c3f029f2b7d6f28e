//! Deletes objects in rate-limited batches and reports one outcome per object.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use async_trait::async_trait;
use foldhash::fast::RandomState;
use futures_util::future::OptionFuture;
use tokio::task::{Id, JoinError, JoinSet};

use crate::limiter::AdaptiveLimiter;
use crate::store::Backend;
use crate::{DeleteOutcome, Gate, StoreOptions, object_key};

/// Maximum batch size for a filesystem worker.
const FILE_CHUNK: usize = 256;

/// Interval at which the gate is polled during a backoff.
const GATE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Attempts per call for a throttled object, with a backoff between them. Throttling does
/// not count as a failure of the object.
const THROTTLED_ATTEMPTS: u8 = 3;

/// Single deletes wait until one in this many slots is free, so that several share a check.
const SINGLE_GROUPS: usize = 4;

/// The caller's final check in [`Store::delete_checked`](crate::Store::delete_checked).
#[async_trait]
pub trait DeleteCheck: Send {
    /// Returns those of `ids` that may be deleted, or `None` to end the call.
    ///
    /// This is called after all waiting for the limiter, and again before a retry. Earlier
    /// requests continue meanwhile. `progressed` is whether any of them has succeeded.
    async fn approve(&mut self, ids: &[u64], progressed: bool) -> Option<Vec<u64>>;
}

/// Approves every object.
pub(crate) struct Unchecked;

#[async_trait]
impl DeleteCheck for Unchecked {
    async fn approve(&mut self, ids: &[u64], _: bool) -> Option<Vec<u64>> {
        Some(ids.to_vec())
    }
}

/// The result of one request for one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DeleteResult {
    /// The request produced an outcome.
    Done(DeleteOutcome),
    /// Retry with a single-object request.
    RetrySingle,
    /// Retry in a smaller batch.
    RetrySmaller,
}

/// The parts of a store that a delete needs.
pub(crate) struct DeleteContext<'a> {
    pub(crate) backend: &'a Backend,
    pub(crate) options: &'a StoreOptions,
    pub(crate) clock: &'a SharedClock,
    pub(crate) limiter: &'a AdaptiveLimiter,
    pub(crate) gate: Gate<'a>,
}

/// A request that the limiter has admitted.
struct Request {
    ids: Vec<u64>,
    bulk: bool,
}

/// The state of one delete call.
struct Run<'a> {
    context: DeleteContext<'a>,
    /// The latest outcome of each object that the check has not withdrawn.
    outcomes: HashMap<u64, DeleteOutcome, RandomState>,
    /// Objects waiting for a bulk request.
    bulk_queue: VecDeque<u64>,
    single_queue: VecDeque<u64>,
    /// How many times each object was throttled.
    throttled: HashMap<u64, u8>,
    /// Maximum objects per request.
    chunk: usize,
    requests: JoinSet<Vec<(u64, DeleteResult)>>,
    /// The requests in flight, and when each was sent.
    in_flight: HashMap<Id, (Request, BootInstant)>,
    /// Whether any object is gone.
    progressed: bool,
    /// Whether the check has ended the call.
    ended: bool,
    stop: Arc<AtomicBool>,
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        // Stops the blocking workers. Async requests are cancelled with their tasks.
        self.stop.store(true, Ordering::Relaxed);
    }
}

impl DeleteContext<'_> {
    pub(crate) async fn run(
        self,
        ids: &[u64],
        check: &mut dyn DeleteCheck,
    ) -> Vec<(u64, DeleteOutcome)> {
        let mut unique = ids.to_vec();
        // Neighbouring ids lie in different partitions of the store.
        unique.sort_unstable();
        unique.dedup();
        let chunk = match self.backend {
            Backend::S3(_) => self.options.chunk,
            Backend::File(_) => (unique.len() / (self.options.concurrency * 4))
                .clamp(1, FILE_CHUNK.min(self.options.chunk)),
        };
        let mut run = Run {
            context: self,
            outcomes: unique
                .iter()
                .map(|&id| (id, DeleteOutcome::NotSent))
                .collect(),
            bulk_queue: unique.into(),
            single_queue: VecDeque::new(),
            throttled: HashMap::new(),
            chunk,
            requests: JoinSet::new(),
            in_flight: HashMap::new(),
            progressed: false,
            ended: false,
            stop: Arc::new(AtomicBool::new(false)),
        };
        run.drain(check).await;
        ids.iter()
            .filter_map(|id| Some((*id, run.outcomes.get(id)?.clone())))
            .collect()
    }
}

impl Run<'_> {
    /// Runs until the queues are empty and no request is in flight.
    async fn drain(&mut self, check: &mut dyn DeleteCheck) {
        loop {
            while let Some(joined) = self.requests.try_join_next_with_id() {
                self.complete(joined);
            }
            let (admitted, rest) = self.admit();
            if !admitted.is_empty() {
                self.send_approved(admitted, check).await;
                continue;
            }
            let pause = rest.map(|rest| self.context.clock.sleep(rest.min(GATE_POLL_INTERVAL)));
            tokio::select! {
                biased;
                Some(joined) = self.requests.join_next_with_id() => self.complete(joined),
                Some(()) = OptionFuture::from(pause) => {}
                else => return,
            }
        }
    }

    /// Takes as many requests as the limiter allows. Also returns the delay before the next,
    /// if the limiter requires one.
    fn admit(&mut self) -> (Vec<Request>, Option<Duration>) {
        let limiter = self.context.limiter;
        if limiter.gave_up() {
            self.abandon_queued();
        }
        if self.ended {
            for id in self.bulk_queue.drain(..).chain(self.single_queue.drain(..)) {
                self.outcomes.remove(&id);
            }
        }
        let mut admitted = Vec::new();
        while let Some(bulk) = self.bulk_is_next(&admitted) {
            let now = self.context.clock.boot();
            if let Some(rest) = limiter.delay(now) {
                return (admitted, self.time_left().map(|_| rest));
            }
            let request = self.take(bulk);
            limiter.sent(now, request.ids.len());
            admitted.push(request);
        }
        (admitted, None)
    }

    /// Checks the requests together and sends what is approved, with no wait in between.
    async fn send_approved(&mut self, admitted: Vec<Request>, check: &mut dyn DeleteCheck) {
        let ids: Vec<u64> = admitted
            .iter()
            .flat_map(|request| &request.ids)
            .copied()
            .collect();
        let approved = check.approve(&ids, self.progressed).await;
        self.ended = approved.is_none();
        let approved: HashSet<u64, RandomState> = HashSet::from_iter(approved.unwrap_or_default());
        for mut request in admitted {
            for withdrawn in request.ids.extract_if(.., |id| !approved.contains(id)) {
                self.outcomes.remove(&withdrawn);
            }
            if request.ids.is_empty() {
                continue;
            }
            let Some(left) = self.time_left() else {
                return;
            };
            self.send(request, left.min(self.context.options.request_timeout));
        }
    }

    /// The time that the gate allows for a request. Empties the queues if it is closed.
    fn time_left(&mut self) -> Option<Duration> {
        let left = (self.context.gate)().filter(|left| !left.is_zero());
        if left.is_none() {
            self.bulk_queue.clear();
            self.single_queue.clear();
        }
        left
    }

    /// Whether the request after those `admitted` is a bulk delete. `None` if the queues are
    /// empty or the concurrency limit is reached.
    fn bulk_is_next(&mut self, admitted: &[Request]) -> Option<bool> {
        if let Backend::S3(store) = self.context.backend
            && store.bulk_unsupported()
        {
            self.single_queue.append(&mut self.bulk_queue);
        }
        let options = self.context.options;
        let (singles, chunks) = match self.context.backend {
            // A directory does not throttle.
            Backend::File(_) => (0, options.concurrency),
            Backend::S3(_) => (
                self.context.limiter.concurrency(options.single_concurrency),
                self.context.limiter.concurrency(options.concurrency),
            ),
        };
        let active = |bulk| {
            let sent = self.in_flight.values().map(|(request, _)| request);
            sent.chain(admitted)
                .filter(|request| request.bulk == bulk)
                .count()
        };
        let slots = match admitted {
            [] => singles.div_ceil(SINGLE_GROUPS).max(1),
            _ => 1,
        };
        if !self.single_queue.is_empty() && active(false) + slots <= singles {
            return Some(false);
        }
        (!self.bulk_queue.is_empty() && active(true) < chunks).then_some(true)
    }

    fn take(&mut self, bulk: bool) -> Request {
        let ids = if bulk {
            let max = match self.context.backend {
                Backend::File(_) => self.chunk,
                Backend::S3(store) => self.chunk.min(store.bulk_limit()),
            };
            let max = self.context.limiter.chunk(max).min(self.bulk_queue.len());
            self.bulk_queue.drain(..max).collect()
        } else {
            self.single_queue.pop_front().into_iter().collect()
        };
        Request { ids, bulk }
    }

    fn send(&mut self, request: Request, limit: Duration) {
        let ids = request.ids.clone();
        let bulk = request.bulk;
        let handle = match self.context.backend {
            Backend::File(store) => {
                let store = Arc::clone(store);
                let clock = Arc::clone(self.context.clock);
                let stop = Arc::clone(&self.stop);
                let until = clock.boot() + limit;
                self.requests.spawn_blocking(move || {
                    store.delete(&ids, || {
                        !stop.load(Ordering::Relaxed) && clock.boot() < until
                    })
                })
            }
            Backend::S3(store) => {
                let store = Arc::clone(store);
                self.requests.spawn(async move {
                    if bulk {
                        return store.delete_chunk(&ids, limit).await;
                    }
                    let mut verdicts = Vec::with_capacity(ids.len());
                    for id in ids {
                        verdicts.push((id, DeleteResult::Done(store.delete_one(id, limit).await)));
                    }
                    verdicts
                })
            }
        };
        self.in_flight
            .insert(handle.id(), (request, self.context.clock.boot()));
    }

    fn complete(&mut self, joined: Result<(Id, Vec<(u64, DeleteResult)>), JoinError>) {
        let (id, verdicts) = match joined {
            Ok((id, verdicts)) => (id, Ok(verdicts)),
            Err(error) => (error.id(), Err(error)),
        };
        let Some((request, sent)) = self.in_flight.remove(&id) else {
            return;
        };
        let verdicts = verdicts.unwrap_or_else(|error| {
            tracing::error!(%error, objects = request.ids.len(), "delete task failed");
            let lost = DeleteOutcome::Retry("the delete task failed without a result".into());
            request
                .ids
                .iter()
                .map(|id| (*id, DeleteResult::Done(lost.clone())))
                .collect()
        });
        let max = if request.bulk {
            self.context.options.concurrency
        } else {
            self.context.options.single_concurrency
        };
        let throttled = verdicts
            .iter()
            .filter(|(_, verdict)| *verdict == DeleteResult::Done(DeleteOutcome::Throttled))
            .count();
        let now = self.context.clock.boot();
        let accepted = verdicts.len() - throttled;
        self.context
            .limiter
            .answered(sent..now, throttled, accepted, max);
        // A slow filesystem worker can reach the gate's deadline. If it made progress,
        // requeue the remainder, since the deadline may have been extended.
        let unsent = DeleteResult::Done(DeleteOutcome::NotSent);
        let progressed = verdicts.iter().any(|(_, verdict)| *verdict != unsent);
        for (id, verdict) in verdicts {
            match verdict {
                verdict if progressed && verdict == unsent => self.bulk_queue.push_back(id),
                DeleteResult::Done(outcome) => self.note(id, outcome, request.bulk),
                DeleteResult::RetrySingle => self.single_queue.push_back(id),
                DeleteResult::RetrySmaller => self.bulk_queue.push_back(id),
            }
        }
    }

    fn note(&mut self, id: u64, outcome: DeleteOutcome, bulk: bool) {
        match &outcome {
            DeleteOutcome::Throttled => {
                let tries = self.throttled.entry(id).or_default();
                *tries += 1;
                if *tries < THROTTLED_ATTEMPTS {
                    let queue = if bulk {
                        &mut self.bulk_queue
                    } else {
                        &mut self.single_queue
                    };
                    queue.push_back(id);
                }
            }
            DeleteOutcome::Denied(reason) => {
                tracing::debug!(key = object_key(id), %reason, "delete denied");
            }
            DeleteOutcome::Deleted | DeleteOutcome::Absent => self.progressed = true,
            _ => {}
        }
        self.outcomes.insert(id, outcome);
    }

    /// Reports all queued objects as throttled, to avoid adding load to an overloaded
    /// store.
    fn abandon_queued(&mut self) {
        let rest = self.bulk_queue.drain(..).chain(self.single_queue.drain(..));
        self.outcomes
            .extend(rest.map(|id| (id, DeleteOutcome::Throttled)));
    }
}
