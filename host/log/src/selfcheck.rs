//! Detects divergence by comparing the local state with other nodes' snapshots.
//!
//! The snapshot encoding is canonical: the same rows produce the same bytes. A snapshot at
//! a recently applied index is compared with the encoded local view at that index. A
//! snapshot ahead of this node cannot be compared, so it is checked for consistency with
//! the view before it is installed ([`State::first_contradiction`]). That catches a forked
//! node, or a database that was restored and has grown again.
//!
//! Bytes are compared instead of decoded states, because decoding loses information about a
//! node registered with id −1.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::{SharedClock, watch};
use aedile_state::{DialectSet, State};
use tokio::task::JoinHandle;

use crate::store::SqlBackend;
use crate::task::join_or_abort;
use crate::verification::{self, Verification};
use crate::view::View;
use crate::{LogError, metrics};

/// The maximum number of retained views. A snapshot appears several rows after its index,
/// because encoding and storing it takes time.
pub(crate) const MAX_VIEWS: usize = 256;

/// The maximum number of commands that the retained views span, which bounds their memory.
const MAX_COMMANDS: usize = 16_384;

/// The retry delay after a database error.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long shutdown waits for a comparison in progress.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);

/// The views of the last rows.
#[derive(Debug, Default)]
pub(crate) struct RecentViews {
    views: VecDeque<(View, usize)>,
    commands: usize,
}

impl RecentViews {
    /// Retains the view after a row. Trimming is deferred until a limit is exceeded
    /// twofold.
    pub(crate) fn push(&mut self, view: &View, commands: usize) {
        self.views.push_back((view.clone(), commands));
        self.commands += commands;
        if self.views.len() > 2 * MAX_VIEWS || self.commands > 2 * MAX_COMMANDS {
            self.trim();
        }
    }

    /// Drops the oldest views until the limits are met.
    pub(crate) fn trim(&mut self) {
        while self.views.len() > MAX_VIEWS || (self.commands > MAX_COMMANDS && self.views.len() > 1)
        {
            if let Some((_, commands)) = self.views.pop_front() {
                self.commands -= commands;
            }
        }
    }

    /// The view of an index, if it is still there.
    pub(crate) fn at(&self, index: u64) -> Option<&View> {
        let position = self.views.partition_point(|(view, _)| view.index < index);
        let (view, _) = self.views.get(position)?;
        (view.index == index).then_some(view)
    }
}

/// The result of comparing a snapshot with the local view at its index.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    /// The same bytes, under these dialects.
    Same(DialectSet),
    /// They differ, first in this section.
    Differs(&'static str),
}

/// Compare a snapshot with the state that this node has at its index.
pub(crate) fn compare(ours: &State, index: u64, payload: &[u8]) -> Result<Comparison, LogError> {
    let unreadable = |source| LogError::snapshot(index, source);
    let matching = ours.matching_dialects(payload);
    if !matching.is_empty() {
        // Fails if only a dialect other than the configured one matches.
        ours.clone().narrow(matching).map_err(unreadable)?;
        return Ok(Comparison::Same(matching));
    }
    let theirs = ours.restore(payload).map_err(unreadable)?;
    Ok(Comparison::Differs(
        ours.first_difference(&theirs).unwrap_or("encoding"),
    ))
}

/// A failed comparison.
#[derive(Clone, Debug)]
pub(crate) enum Mismatch {
    /// The snapshot of this index differs from this node's state, first in this
    /// section.
    Differs(u64, &'static str),
    /// The snapshot of this index cannot be read, and why.
    Unreadable(u64, String),
}

/// The background task that compares snapshots, one at a time.
pub(crate) struct SelfCheck {
    due: watch::Sender<Option<View>>,
    pub(crate) found: watch::Receiver<Option<Mismatch>>,
    pub(crate) verified: watch::Receiver<Option<Verification>>,
    task: JoinHandle<()>,
    clock: SharedClock,
}

impl SelfCheck {
    /// Start. `own` is the index of the last snapshot that this node stored.
    pub(crate) fn start(
        store: Arc<dyn SqlBackend>,
        clock: SharedClock,
        own: Arc<AtomicU64>,
    ) -> Self {
        let (due, mut dues) = watch::channel(None::<View>);
        let (sender, found) = watch::channel(None);
        let (verifications, verified) = watch::channel(None);
        let timer = clock.clone();
        let task = tokio::spawn(async move {
            while dues.changed().await.is_ok() {
                let Some(view) = dues.borrow_and_update().clone() else {
                    continue;
                };
                if own.load(Ordering::SeqCst) == view.index {
                    continue;
                }
                loop {
                    match check(store.as_ref(), &timer, &view, &verifications).await {
                        Ok(None) => break,
                        // The view was withdrawn meanwhile.
                        Ok(Some(_)) if dues.borrow().is_none() => break,
                        Ok(Some(found)) => {
                            sender.send_replace(Some(found));
                            break;
                        }
                        Err(error) => {
                            tracing::debug!(%error, "failed to compare snapshot; retrying");
                            tokio::select! {
                                biased;
                                // A newer snapshot supersedes this one, or the client is
                                // closing.
                                changed = dues.changed() => match changed {
                                    Ok(()) => { dues.mark_changed(); break }
                                    Err(_) => return,
                                },
                                () = timer.sleep(RETRY_DELAY) => {}
                            }
                        }
                    }
                }
            }
        });
        Self {
            due,
            found,
            verified,
            task,
            clock,
        }
    }

    /// Queues a comparison with the snapshot at this view's index.
    pub(crate) fn offer(&self, view: View) {
        self.due.send_replace(Some(view));
    }

    /// Drops the comparison in progress, because its view belongs to a lost history.
    pub(crate) fn withdraw(&self) {
        self.due.send_replace(None);
    }

    /// Stops the task, waiting briefly for a comparison in progress.
    pub(crate) async fn close(self) {
        drop(self.due);
        join_or_abort(self.task, &self.clock, SHUTDOWN_GRACE).await;
    }
}

/// Runs one comparison. Returns `None` if the snapshot matches or has been replaced.
async fn check(
    store: &dyn SqlBackend,
    clock: &SharedClock,
    view: &View,
    verifications: &watch::Sender<Option<Verification>>,
) -> Result<Option<Mismatch>, LogError> {
    let Some((index, payload)) = store.snapshot().await? else {
        return Ok(None);
    };
    if index != view.index {
        return Ok(None);
    }
    let state = view.state.clone();
    let compared = clock
        .workers()
        .run(move || compare(&state, index, &payload))
        .await;
    match compared {
        Ok(Ok(Comparison::Same(matching))) => {
            tracing::debug!(index, "another node's snapshot matches this node's state");
            metrics::snapshot("compared");
            if let Some(found) = Verification::of(matching, index, clock.unix()) {
                verification::save(store, Some(found)).await;
                verifications.send_replace(Some(found));
            }
            Ok(None)
        }
        Ok(Ok(Comparison::Differs(section))) => Ok(Some(Mismatch::Differs(index, section))),
        Ok(Err(error)) => Ok(Some(Mismatch::Unreadable(index, error.to_string()))),
        Err(error) => Err(LogError::Stopped(format!("comparing a snapshot: {error}"))),
    }
}
