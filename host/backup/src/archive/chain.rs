//! The archive's layout in the store: `aedile/backup/<chain>/<first>-<last>-<time>-<nonce>`.
//!
//! A chain is named `<number>-<generation>-<nonce>`. Its snapshot has 0 as its first index. The
//! nonces keep two leaders from ever writing the same key.

use std::collections::BTreeMap;

use aedile_control::model::lineage::Position;
use aedile_storage::source::Source;
use aedile_storage::{ARCHIVE_PREFIX, StorageError, Store, Stored};

use super::file::Header;

const PAGE: usize = 1000;

/// A file, as its name describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct File {
    /// Where it is.
    pub source: Source,
    /// The index of its first row; 0 for a snapshot.
    pub first: u64,
    /// The index of its last row.
    pub last: u64,
    /// When it was written, in Unix milliseconds by the database's clock.
    pub time: i64,
    /// The same by the store's clock, once a listing has shown it.
    pub written: Option<i64>,
}

impl File {
    /// Describes the gap between the row `last` and this file.
    pub(super) fn gap_after(&self, last: u64) -> String {
        format!(
            "the segment with rows {} to {} is missing",
            last + 1,
            self.first - 1
        )
    }
}

/// A snapshot and its segments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain {
    /// Its folder.
    pub name: String,
    /// Later chains have higher numbers.
    pub number: u64,
    /// The history that it belongs to.
    pub generation: u64,
    /// The files in log order. Only a chain that was partly deleted lacks its snapshot.
    pub files: Vec<File>,
}

impl Chain {
    /// A chain without files.
    pub fn new(number: u64, generation: u64, nonce: u64) -> Self {
        let name = format!("{number:010}-{generation}-{nonce:016x}");
        Self {
            name,
            number,
            generation,
            files: Vec::new(),
        }
    }

    /// The name of a new file, relative to the archive.
    pub fn name_for(&self, header: &Header, nonce: u64) -> String {
        let Header {
            first, last, time, ..
        } = header;
        format!(
            "{}/{first:020}-{last:020}-{}-{nonce:016x}",
            self.name,
            time.max(&0)
        )
    }

    /// Its snapshot.
    pub fn snapshot(&self) -> Option<&File> {
        self.files.first().filter(|file| file.first == 0)
    }

    /// The files that can be replayed without a gap, going by their names.
    pub fn consecutive(&self) -> &[File] {
        let Some(mut last) = self.snapshot().map(|file| file.last) else {
            return &[];
        };
        // Two leaders may have written overlapping segments.
        let follows = |file: &&File| {
            let follows = file.first <= last.saturating_add(1);
            last = last.max(file.last);
            follows
        };
        &self.files[..self.files.iter().take_while(follows).count()]
    }

    /// The file at which a replay ends.
    pub fn tip(&self) -> Option<&File> {
        self.consecutive().iter().max_by_key(|file| file.last)
    }

    /// What is missing, going by the names of its files.
    pub fn gap(&self) -> Option<String> {
        let Some(tip) = self.tip() else {
            return Some("its snapshot is missing".to_owned());
        };
        Some(
            self.files
                .get(self.consecutive().len())?
                .gap_after(tip.last),
        )
    }

    /// How far it reaches, including files after a gap.
    pub fn end(&self) -> Position {
        Position {
            chain: self.name.clone(),
            row: self.files.iter().map(|file| file.last).max().unwrap_or(0),
        }
    }

    /// Whether `position` is in this chain, and nothing has been added after it.
    pub fn ends_by(&self, position: &Position) -> bool {
        position.chain == self.name && self.files.iter().all(|file| file.last <= position.row)
    }

    /// The size of its files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.source.size).sum()
    }
}

/// The number of a chain that follows both the newest one and one that was given up.
pub(super) fn next_number(newest: Option<&Chain>, abandoned: Option<&Position>) -> u64 {
    let abandoned = abandoned.and_then(|end| parse_chain(&end.chain));
    let earlier = newest.into_iter().chain(&abandoned);
    let last = earlier.map(|chain| chain.number).max();
    last.unwrap_or(0).saturating_add(1)
}

/// Lists the archive's chains, oldest first.
///
/// # Errors
/// A request fails.
pub async fn list(store: &Store) -> Result<Vec<Chain>, StorageError> {
    list_from(store, None).await
}

/// Lists the chains from `first` on.
pub(super) async fn list_from(
    store: &Store,
    first: Option<&Chain>,
) -> Result<Vec<Chain>, StorageError> {
    let start = first.map(|chain| format!("{ARCHIVE_PREFIX}{}", chain.name));
    let mut all: Vec<Stored> = Vec::new();
    loop {
        let after = all
            .last()
            .map(|stored| stored.key.as_str())
            .or(start.as_deref());
        let page = store.list(ARCHIVE_PREFIX, after, PAGE).await?;
        // The archive's other folders sort after the chains, whose names are numbers.
        let is_past_chains = |last: &Stored| last.key.strip_prefix(ARCHIVE_PREFIX) >= Some("a");
        let complete = page.len() < PAGE || page.last().is_some_and(is_past_chains);
        all.extend(page);
        if complete {
            return Ok(group_below(ARCHIVE_PREFIX, &all));
        }
    }
}

/// The chains directly below `prefix` among these keys, oldest first. Other keys are ignored.
pub fn group_below(prefix: &str, listing: &[Stored]) -> Vec<Chain> {
    let mut chains = BTreeMap::new();
    for (chain, file) in listing.iter().filter_map(|stored| parse(prefix, stored)) {
        let key = (chain.number, chain.name.clone());
        chains.entry(key).or_insert(chain).files.push(file);
    }
    let mut chains: Vec<Chain> = chains.into_values().collect();
    for chain in &mut chains {
        chain.files.sort_by_key(|file| (file.first, file.last));
    }
    chains
}

/// The chain with this name, without its files.
fn parse_chain(name: &str) -> Option<Chain> {
    let [number, generation, _nonce] = name.split('-').collect::<Vec<_>>()[..] else {
        return None;
    };
    Some(Chain {
        name: name.to_owned(),
        number: number.parse().ok()?,
        generation: generation.parse().ok()?,
        files: Vec::new(),
    })
}

fn parse(prefix: &str, stored: &Stored) -> Option<(Chain, File)> {
    let source = Source::from(stored);
    let (name, file) = source.key.strip_prefix(prefix)?.split_once('/')?;
    let chain = parse_chain(name)?;
    let [first, last, time, nonce] = file.split('-').collect::<Vec<_>>()[..] else {
        return None;
    };
    u64::from_str_radix(nonce, 16).ok()?;
    let first = first.parse().ok()?;
    let last = last.parse().ok()?;
    let time = time.parse().ok()?;
    Some((
        chain,
        File {
            source,
            first,
            last,
            time,
            written: Some(stored.modified.0),
        },
    ))
}
