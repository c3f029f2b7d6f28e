//! Verifies a demo in a separate process.
//!
//! It reads the database, the object directory and the records of the writer, observer and
//! driver. It neither contacts nor trusts any node.

mod data;
mod takeover;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use aedile_clock::SharedClock;
use aedile_lease::LeaseOptions;
use aedile_log::Reader;
use aedile_ops::with_reader;
use anyhow::Context;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::layout::Layout;
use crate::records::{self, Action, Ledger, Observed};

/// The verdict on a demo.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DemoVerdict {
    /// Whether every check passed.
    pub held: bool,
    /// Version of the verifying binary.
    pub(crate) version: String,
    /// Whether the nodes' build has the guard that protects live data.
    pub guard: bool,
    /// The checks, in display order.
    pub checks: Vec<Check>,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// Stable name.
    pub name: String,
    /// The measured value.
    pub value: i64,
    /// The required range.
    pub bound: Bound,
    /// Unit of both: `""` for a count, else `ms`.
    pub unit: String,
    /// Whether the check passed.
    pub held: bool,
    /// An explanation of the result.
    pub detail: String,
}

/// The required range of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bound {
    /// Exactly this.
    Exactly(i64),
    /// No more than this.
    AtMost(i64),
    /// No less than this.
    AtLeast(i64),
}

impl Bound {
    /// Whether `value` is in range.
    pub(crate) fn holds(self, value: i64) -> bool {
        match self {
            Self::Exactly(bound) => value == bound,
            Self::AtMost(bound) => value <= bound,
            Self::AtLeast(bound) => value >= bound,
        }
    }
}

impl Check {
    fn new(name: &str, value: i64, bound: Bound, detail: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            value,
            bound,
            unit: String::new(),
            held: bound.holds(value),
            detail: detail.into(),
        }
    }

    fn in_ms(mut self) -> Self {
        self.unit = "ms".to_owned();
        self
    }
}

/// Everything that the verdict is computed from.
#[derive(Debug)]
struct Evidence {
    state: aedile_state::State,
    now: i64,
    files: BTreeMap<String, (String, u64)>,
    ledger: Vec<Ledger>,
    observed: Vec<Observed>,
    actions: Vec<Action>,
    ttl_ms: i64,
    interval_ms: i64,
}

/// Runs the checks, using only the database and the files.
pub async fn verify(root: &Path, clock: SharedClock) -> anyhow::Result<DemoVerdict> {
    let layout = Layout::new(root);
    let url = layout.meta_url().parse()?;
    let (view, now) = with_reader(Reader::open(&url, &clock), async |reader| {
        anyhow::Ok((reader.view().await?, reader.database_now().await?.0))
    })
    .await?;
    let lease = LeaseOptions::default();
    let evidence = Evidence {
        state: view.state,
        now,
        files: files(&layout.objects())?,
        ledger: records::read(&layout.ledger())?,
        observed: records::read(&layout.observed())?,
        actions: records::read(&layout.actions())?,
        ttl_ms: lease.ttl.as_millis() as i64,
        interval_ms: lease.interval.as_millis() as i64,
    };
    let mut checks = data::objects(&evidence);
    checks.extend(data::catalog(&evidence));
    checks.push(data::applied_once(&evidence));
    checks.extend(takeover::checks(&evidence));
    checks.extend(takeover::swaps(&evidence));
    Ok(DemoVerdict {
        held: checks.iter().all(|check| check.held),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        guard: !aedile_picomq::WITHOUT_GUARD,
        checks,
    })
}

/// Every file below a directory: hash and size by key.
fn files(root: &Path) -> anyhow::Result<BTreeMap<String, (String, u64)>> {
    let mut found = BTreeMap::new();
    let mut folders: Vec<PathBuf> = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        let entries = std::fs::read_dir(&folder)
            .with_context(|| format!("cannot read {}", folder.display()))?;
        for entry in entries {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let bytes =
                std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            let key = path.strip_prefix(root)?.to_string_lossy().into_owned();
            found.insert(
                key,
                (hex::encode(Sha256::digest(&bytes)), bytes.len() as u64),
            );
        }
    }
    Ok(found)
}
