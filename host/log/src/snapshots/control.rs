//! How a node directs the snapshots of a standalone database. The log client knows neither who
//! leads nor what is archived.

use std::sync::Arc;

use aedile_clock::watch;

/// A client's part in truncating a standalone log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotRole {
    /// It knows of no other client, and enforces the row limit.
    #[default]
    Independent,
    /// It enforces the row limit only if no other client does.
    Standby,
    /// It also enforces the byte limit, as far as its [`ArchiveRequest`]s are completed.
    Writer,
}

/// Rows that must be archived before the log can return to its byte limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArchiveRequest {
    /// The index of the last of them.
    pub index: u64,
    /// Tells it from a withdrawn request, which may have been about another history.
    pub(super) number: u64,
}

/// The handle of a client's snapshot task. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct SnapshotControl(pub(super) Arc<Shared>);

#[derive(Debug, Default)]
pub(super) struct Shared {
    role: watch::Sender<SnapshotRole>,
    pub(super) request: watch::Sender<Option<ArchiveRequest>>,
    pub(super) completed: watch::Sender<Option<ArchiveRequest>>,
    pub(super) failure: watch::Sender<Option<String>>,
    /// The numbers of the last offer, and of the last that the task has acted on.
    pub(super) offered: watch::Sender<u64>,
    pub(super) handled: watch::Sender<u64>,
}

impl SnapshotControl {
    /// The client's role.
    pub fn role(&self) -> SnapshotRole {
        *self.0.role.borrow()
    }

    /// Changes the role from the next poll on.
    pub fn set_role(&self, role: SnapshotRole) {
        self.0.role.send_replace(role);
    }

    /// The request that is neither completed nor withdrawn.
    pub fn request(&self) -> Option<ArchiveRequest> {
        let completed = *self.0.completed.borrow();
        (*self.0.request.borrow()).filter(|request| Some(*request) != completed)
    }

    /// Waits until there is a [`Self::request`].
    pub async fn next_request(&self) -> ArchiveRequest {
        let mut changes = self.0.request.subscribe();
        loop {
            match self.request() {
                Some(request) => return request,
                None => changes.another().await,
            }
        }
    }

    /// Allows the request's rows to be deleted.
    pub fn complete(&self, request: ArchiveRequest) {
        self.0.completed.send_replace(Some(request));
    }

    /// Why the last snapshot or truncation failed, until it succeeds or is no longer due.
    pub fn failure(&self) -> Option<String> {
        self.0.failure.borrow().clone()
    }

    /// Waits until the task has acted on the last poll. The caller must bound the wait.
    pub async fn until_idle(&self) {
        let offered = *self.0.offered.borrow();
        let mut handled = self.0.handled.subscribe();
        // The sender lives as long as `self`.
        let _ = handled.wait_for(|handled| *handled >= offered).await;
    }
}
