//! The names of streams, as the host reads them from PicoMQ's registry.

use std::collections::{BTreeMap, BTreeSet};

use aedile_plugin::{Host, StreamId};

use crate::Config;

/// The host lists each name as the key `<STREAMS><stream id>/<name>`.
pub(crate) const STREAMS: &str = "aedile/names/stream/";

/// `complete`, or the reason why the host may have missed names.
pub(crate) const STATUS: &str = "aedile/names/status";

/// The characters that the host shows as `/` in a name, because PicoMQ treats them alike.
pub(crate) const SEPARATORS: &str = "aedile/names/separators";

/// `api` if the host trims through PicoMQ's API, which opens a closed stream.
pub(crate) const TRIMS: &str = "aedile/names/trims";

/// Maps named streams to retention rules.
#[derive(Debug, Default)]
pub(crate) struct Names {
    /// Has an entry for every named stream, even if no rule matches it.
    rules: BTreeMap<StreamId, RuleMatch>,
    /// Why names may be missing.
    pub(crate) problem: Option<String>,
    /// Whether closed streams can be trimmed.
    pub(crate) trims_closed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RuleMatch {
    Unique(Option<usize>),
    Conflicting,
}

impl Names {
    /// Loads all stream names from the view.
    pub(crate) fn load(host: &impl Host, config: &Config) -> Self {
        let mut names = Self {
            problem: match host.kv_get(STATUS).as_deref() {
                Some(b"complete") => None,
                Some(reason) => Some(String::from_utf8_lossy(reason).into_owned()),
                None => Some("this version of Aedile does not list stream names".to_owned()),
            },
            trims_closed: host.kv_get(TRIMS).as_deref() == Some(b"api"),
            ..Self::default()
        };
        let separators = host.kv_get(SEPARATORS).unwrap_or_default();
        let is_separator = |c| u8::try_from(c).is_ok_and(|byte| separators.contains(&byte));
        let rules = config.rules.iter();
        let prefixes = Prefixes::new(rules.map(|rule| rule.streams.replace(is_separator, "/")));
        let mut after: Option<String> = None;
        loop {
            let page = host.kv_scan(STREAMS, after.as_deref(), 2000);
            let Some(last) = page.last() else {
                return names;
            };
            after = Some(last.key.clone());
            for entry in &page {
                match parse(&entry.key) {
                    Some((id, name)) => names.add(id, prefixes.longest(name)),
                    None => names.problem = Some(format!("unexpected key {:?}", entry.key)),
                }
            }
        }
    }

    fn add(&mut self, id: StreamId, matched: RuleMatch) {
        self.rules
            .entry(id)
            .and_modify(|known| {
                if *known != matched {
                    *known = RuleMatch::Conflicting;
                }
            })
            .or_insert(matched);
    }

    /// Number of streams skipped because they match different rules equally well.
    pub(crate) fn conflicting(&self) -> usize {
        let matches = self.rules.values();
        matches
            .filter(|found| **found == RuleMatch::Conflicting)
            .count()
    }

    /// The rule of a stream, if it has one name or several under the same rule.
    pub(crate) fn rule(&self, id: StreamId) -> Option<usize> {
        match self.rules.get(&id) {
            Some(RuleMatch::Unique(rule)) => *rule,
            Some(RuleMatch::Conflicting) | None => None,
        }
    }

    /// The rules that govern any stream.
    pub(crate) fn used(&self) -> BTreeSet<usize> {
        let rule = |matched: &RuleMatch| match matched {
            RuleMatch::Unique(rule) => *rule,
            RuleMatch::Conflicting => None,
        };
        self.rules.values().filter_map(rule).collect()
    }

    /// Whether the stream is known to have no name.
    pub(crate) fn unnamed(&self, id: StreamId) -> bool {
        self.problem.is_none() && !self.rules.contains_key(&id)
    }
}

/// The rules by prefix. A lookup tries each length once, however many rules there are.
#[derive(Default)]
struct Prefixes {
    rules: BTreeMap<String, RuleMatch>,
    lengths: BTreeSet<usize>,
}

impl Prefixes {
    /// Two rules that spell the same prefix differently conflict.
    fn new(prefixes: impl Iterator<Item = String>) -> Self {
        let mut index = Self::default();
        for (at, prefix) in prefixes.enumerate() {
            index.lengths.insert(prefix.len());
            index
                .rules
                .entry(prefix)
                .and_modify(|known| *known = RuleMatch::Conflicting)
                .or_insert(RuleMatch::Unique(Some(at)));
        }
        index
    }

    /// The rule with the longest prefix of `name`.
    fn longest(&self, name: &str) -> RuleMatch {
        let mut lengths = self.lengths.range(..=name.len()).rev();
        let found = lengths.find_map(|&length| self.rules.get(name.get(..length)?));
        found.copied().unwrap_or(RuleMatch::Unique(None))
    }
}

fn parse(key: &str) -> Option<(StreamId, &str)> {
    let (id, name) = key.strip_prefix(STREAMS)?.split_once('/')?;
    Some((id.parse().ok()?, name))
}
