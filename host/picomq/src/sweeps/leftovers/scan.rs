//! Pages through a listing so that each key is dated from its whole history, and so that a
//! cursor stays valid after the entries before it are removed.

use std::collections::BTreeMap;

use aedile_clock::UnixMillis;
use aedile_guard::backend::BackendError;
use aedile_storage::{KeyKind, Leftover, LeftoverKind, LeftoverPage, ListMarker, Store, key_kind};
use serde::{Deserialize, Serialize};

use super::LeftoverError;
use crate::guard::leftover::{Observed, observe};

/// Maximum length of a cursor, in bytes. A key has at most 1024 before escaping.
const CURSOR_BYTES: usize = 8 << 10;

/// A position in a scan. Plugins keep it as opaque text; it has no effect on eligibility.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Cursor {
    /// After all entries of `key`. `marker` is the store's own position within that key.
    After { key: String, marker: Option<String> },
    /// At the entries of `key` whose ids sort after `id`.
    Within { key: String, id: String },
}

impl Cursor {
    pub(super) fn parse(text: &str) -> Result<Self, LeftoverError> {
        if text.len() > CURSOR_BYTES {
            return Err(LeftoverError::BadCursor);
        }
        serde_json::from_str(text).map_err(|_| LeftoverError::BadCursor)
    }

    pub(super) fn encode(&self) -> String {
        // Strings always serialize.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// The entries that a call is about.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) kind: LeftoverKind,
    /// Whether it includes the write-ahead log.
    pub(super) wal: bool,
}

impl Scope {
    pub(super) fn covers(self, key: &str) -> bool {
        match key_kind(key) {
            KeyKind::Data(_) => true,
            KeyKind::Module => self.kind == LeftoverKind::Version,
            KeyKind::Wal => self.wal,
            _ => false,
        }
    }
}

/// Reads and dates all entries of one key.
pub(super) async fn history(
    store: &Store,
    kind: LeftoverKind,
    key: &str,
) -> Result<Vec<Observed>, LeftoverError> {
    let page = store.leftovers_at(kind, key).await?;
    Ok(observe(&page.entries, store_time(&page)?))
}

/// Dates an upload whose id is in neither of two listings of its key. Returns `None` if the
/// listings share an id, because the upload has then ended.
///
/// Some services spell an id differently in every listing. The id may then name any of the key's
/// uploads, so it counts as the youngest.
pub(super) fn resolve_alias(
    id: &str,
    first: &[Observed],
    second: Vec<Observed>,
) -> Option<Observed> {
    let is_stable = |one: &Observed| first.iter().any(|other| other.entry.id == one.entry.id);
    if second.iter().any(is_stable) {
        return None;
    }
    let mut youngest = second
        .into_iter()
        .max_by_key(|version| version.entry.created)?;
    id.clone_into(&mut youngest.entry.id);
    youngest.is_alias = true;
    Some(youngest)
}

fn store_time(page: &LeftoverPage) -> Result<UnixMillis, BackendError> {
    page.store_time.ok_or_else(|| {
        BackendError::Unavailable(
            "the store's response has no Date header, so ages cannot be measured".to_owned(),
        )
    })
}

/// Returns up to `limit` uploads or noncurrent versions, and the next cursor.
pub(super) async fn page(
    store: &Store,
    scope: Scope,
    cursor: Option<Cursor>,
    limit: usize,
) -> Result<(Vec<Observed>, Option<Cursor>), LeftoverError> {
    let (mut found, mut next) = match cursor {
        None => whole_keys(store, scope, None, limit).await?,
        Some(Cursor::After { key, marker }) => {
            whole_keys(store, scope, Some(ListMarker { key, id: marker }), limit).await?
        }
        Some(Cursor::Within { key, id }) => {
            let mut rest = match key_kind(&key) {
                _ if scope.covers(&key) => history(store, scope.kind, &key).await?,
                // The previous leader had other settings.
                KeyKind::Wal => Vec::new(),
                _ => return Err(LeftoverError::BadCursor),
            };
            rest.retain(|observed| observed.entry.id > id);
            (rest, Some(Cursor::After { key, marker: None }))
        }
    };
    found.retain(|observed| !observed.entry.current);
    found.sort_by(|a, b| (&a.entry.key, &a.entry.id).cmp(&(&b.entry.key, &b.entry.id)));
    if found.len() > limit {
        found.truncate(limit);
        next = found.last().map(|last| Cursor::Within {
            key: last.entry.key.clone(),
            id: last.entry.id.clone(),
        });
    }
    Ok((found, next))
}

/// Lists one page of the store, and completes the keys that its boundaries cut.
async fn whole_keys(
    store: &Store,
    scope: Scope,
    after: Option<ListMarker>,
    limit: usize,
) -> Result<(Vec<Observed>, Option<Cursor>), LeftoverError> {
    let page = store.leftovers(scope.kind, after.as_ref(), limit).await?;
    let time = store_time(&page)?;
    let after = after.map(|marker| marker.key).unwrap_or_default();
    let mut keys: BTreeMap<String, Vec<Leftover>> = BTreeMap::new();
    for entry in page.entries.into_iter().filter(|entry| entry.key > after) {
        keys.entry(entry.key.clone()).or_default().push(entry);
    }
    let last = keys.keys().next_back().cloned();
    let mut found = Vec::new();
    for (key, entries) in keys.iter().filter(|(key, _)| scope.covers(key)) {
        let cut = page.next.is_some() && last.as_ref() == Some(key);
        found.extend(if cut {
            history(store, scope.kind, key).await?
        } else {
            observe(entries, time)
        });
    }
    let next = page.next.map(|next| match last {
        // The store's marker may name an entry that is about to be removed.
        Some(key) => Cursor::After { key, marker: None },
        None => Cursor::After {
            key: next.key,
            marker: next.id,
        },
    });
    Ok((found, next))
}
