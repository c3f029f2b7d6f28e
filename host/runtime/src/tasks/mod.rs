//! Work that spans several host calls, and the state that it keeps during a term.
//!
//! A task acts only through the guards, which know nothing of it. `host` exposes it to plugins.

pub(crate) mod backup;
pub(crate) mod files;
pub(crate) mod handover;
pub(crate) mod health;

use std::sync::Arc;

use aedile_guard::Guards;
use aedile_picomq::Gc;
use aedile_picomq::sweeps::orphans::OrphanSweeper;
use aedile_picomq::sweeps::parts::LeakedParts;

use self::backup::ArchiveWriter;
use self::files::FileTotals;
use self::handover::Handover;
use self::health::HealthCache;

/// The guards of one term or dry run, and the state of its tasks.
#[derive(Debug)]
pub struct TermTasks<B> {
    /// The checks on every job's calls.
    pub guards: Arc<Guards<B>>,
    /// The checks on PicoMQ's objects.
    pub gc: Arc<Gc<B>>,
    pub(crate) orphans: OrphanSweeper,
    pub(crate) parts: LeakedParts,
    pub(crate) archive: ArchiveWriter,
    pub(crate) file_totals: FileTotals,
    pub(crate) handover: Arc<Handover>,
    /// `None` in a dry run.
    pub(crate) health: Option<Arc<HealthCache>>,
}

impl<B> TermTasks<B> {
    /// The tasks of a term that has just begun.
    pub fn new(gc: Gc<B>) -> Self {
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
