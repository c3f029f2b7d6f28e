//! The names of streams, as the host reads them from PicoMQ's registry.

use std::collections::BTreeMap;

use aedile_plugin::{Host, StreamId};

use crate::Config;

/// The host lists each name as the key `<STREAMS><stream id>/<name>`.
pub(crate) const STREAMS: &str = "aedile/names/stream/";

/// `complete`, or the reason why the host may have missed names.
pub(crate) const STATUS: &str = "aedile/names/status";

/// Maps named streams to retention rules.
#[derive(Debug, Default)]
pub(crate) struct Names {
    /// Has an entry for every named stream, even if no rule matches it.
    rules: BTreeMap<StreamId, RuleMatch>,
    /// Why names may be missing.
    pub(crate) problem: Option<String>,
    /// Number of streams skipped because their names match different rules.
    pub(crate) conflicting: u64,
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
            ..Self::default()
        };
        let mut after: Option<String> = None;
        loop {
            let page = host.kv_scan(STREAMS, after.as_deref(), 2000);
            let Some(last) = page.last() else {
                return names;
            };
            after = Some(last.key.clone());
            for entry in &page {
                match parse(&entry.key) {
                    Some((id, name)) => names.add(id, config.rule(name)),
                    None => names.problem = Some(format!("unexpected key {:?}", entry.key)),
                }
            }
        }
    }

    fn add(&mut self, id: StreamId, rule: Option<usize>) {
        let matched = RuleMatch::Unique(rule);
        let known = *self.rules.entry(id).or_insert(matched);
        if known != matched && known != RuleMatch::Conflicting {
            self.rules.insert(id, RuleMatch::Conflicting);
            self.conflicting += 1;
        }
    }

    /// The rule of a stream, if it has one name or several under the same rule.
    pub(crate) fn rule(&self, id: StreamId) -> Option<usize> {
        match self.rules.get(&id) {
            Some(RuleMatch::Unique(rule)) => *rule,
            Some(RuleMatch::Conflicting) | None => None,
        }
    }

    /// Whether this rule governs any stream.
    pub(crate) fn uses(&self, rule: usize) -> bool {
        self.rules
            .values()
            .any(|matched| *matched == RuleMatch::Unique(Some(rule)))
    }

    /// Whether the stream is known to have no name.
    pub(crate) fn unnamed(&self, id: StreamId) -> bool {
        self.problem.is_none() && !self.rules.contains_key(&id)
    }
}

fn parse(key: &str) -> Option<(StreamId, &str)> {
    let (id, name) = key.strip_prefix(STREAMS)?.split_once('/')?;
    Some((id.parse().ok()?, name))
}
