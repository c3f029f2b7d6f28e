//! Lets a reader that polls download only the rows that are new.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::Reader;
use crate::applier::Applier;
use crate::store::SqlBackend;
use crate::view::View;
use crate::{LogError, Verification, verification};

/// Where the last read ended, and the connection that it used.
pub(super) type Bookmark = Mutex<Option<(Applier, Weak<dyn SqlBackend>)>>;

/// Makes a reader keep its state between views.
pub fn following(mut reader: Reader) -> Reader {
    reader.bookmark = Some(Box::default());
    reader
}

impl Reader {
    pub(super) async fn load(
        &self,
        store: Arc<dyn SqlBackend>,
    ) -> Result<(View, Option<Verification>), LogError> {
        let mut applier = match Box::pin(self.resume(&store)).await {
            Some(applier) => applier,
            None => {
                let mut applier = Applier::new(self.clock.workers(), self.dialect);
                applier.load(store.as_ref(), &self.options).await?;
                applier
            }
        };
        let loaded = (applier.view.clone(), applier.verification);
        if let Some(bookmark) = &self.bookmark {
            applier.forget_past();
            *bookmark.lock().unwrap_or_else(PoisonError::into_inner) =
                Some((applier, Arc::downgrade(&store)));
        }
        Ok(loaded)
    }

    /// Continues the last read. `None` if that fails, as in a log that went back, or if a new
    /// reader could see something else.
    async fn resume(&self, store: &Arc<dyn SqlBackend>) -> Option<Applier> {
        let bookmark = self.bookmark.as_ref()?;
        let (mut applier, source) = bookmark
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take()?;
        if !source.ptr_eq(&Arc::downgrade(store)) {
            return None;
        }
        let snapshot = applier.snapshot();
        applier.catch_up(store.as_ref(), &self.options).await.ok()?;
        // A snapshot or its verification can settle the dialect.
        if applier.snapshot() != snapshot && !applier.view.state.is_dialect_confirmed() {
            return None;
        }
        match verification::load(store.as_ref(), &applier.view)
            .await
            .ok()?
        {
            Some(stored) if stored.index <= applier.snapshot() => applier.verify(stored),
            _ if applier.verification.is_some() => return None,
            _ => {}
        }
        Some(applier)
    }
}
