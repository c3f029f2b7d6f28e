//! Work that spans several host calls, and the state that it keeps during a term.
//!
//! A task acts only through the guards, which know nothing of it. `host` exposes it to plugins.

pub(crate) mod backup;
pub(crate) mod files;
pub(crate) mod handover;
pub(crate) mod health;
pub(crate) mod picomq;

use std::sync::Arc;

use self::backup::ArchiveWriter;
use self::files::FileTotals;
use self::handover::Handover;
use self::health::HealthCache;
use self::picomq::orphans::OrphanSweeper;
use self::picomq::parts::LeakedParts;
use crate::guard::{Gc, Guards};

/// The guards of one term or dry run, and the state of its tasks.
#[derive(Debug)]
pub(crate) struct TermTasks<B> {
    pub(crate) guards: Arc<Guards<B>>,
    pub(crate) gc: Arc<Gc<B>>,
    pub(crate) orphans: OrphanSweeper,
    pub(crate) parts: LeakedParts,
    pub(crate) archive: ArchiveWriter,
    pub(crate) file_totals: FileTotals,
    pub(crate) handover: Arc<Handover>,
    /// `None` in a dry run.
    pub(crate) health: Option<Arc<HealthCache>>,
}

impl<B> TermTasks<B> {
    pub(crate) fn new(gc: Gc<B>) -> Self {
        Self {
            guards: gc.guards.clone(),
            orphans: OrphanSweeper::new(gc.options.orphans),
            gc: Arc::new(gc),
            parts: LeakedParts::default(),
            archive: ArchiveWriter::default(),
            file_totals: FileTotals::default(),
            handover: Arc::default(),
            health: None,
        }
    }
}
