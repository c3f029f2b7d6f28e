//! Work that spans several host calls, and the state that it keeps during a term.
//!
//! A capability acts only through the guards, which know nothing of it. `host` exposes it to plugins.

pub(crate) mod backup;
pub(crate) mod files;
pub(crate) mod health;
pub(crate) mod leftovers;
pub(crate) mod orphans;
pub(crate) mod parts;

use std::sync::Arc;

use self::backup::ArchiveWriter;
use self::files::FileTotals;
use self::health::HealthCache;
use self::orphans::OrphanSweeper;
use self::parts::LeakedParts;
use crate::guard::{Guards, OrphanOptions};

/// The capabilities of one term or dry run.
#[derive(Debug)]
pub(crate) struct Capabilities<B> {
    pub(crate) guards: Arc<Guards<B>>,
    pub(crate) orphans: OrphanSweeper,
    pub(crate) parts: LeakedParts,
    pub(crate) archive: ArchiveWriter,
    pub(crate) file_totals: FileTotals,
    /// `None` in a dry run.
    pub(crate) health: Option<Arc<HealthCache>>,
}

impl<B> Capabilities<B> {
    pub(crate) fn new(guards: Guards<B>, orphans: OrphanOptions) -> Self {
        Self {
            guards: Arc::new(guards),
            orphans: OrphanSweeper::new(orphans),
            parts: LeakedParts::default(),
            archive: ArchiveWriter::default(),
            file_totals: FileTotals::default(),
            health: None,
        }
    }
}
