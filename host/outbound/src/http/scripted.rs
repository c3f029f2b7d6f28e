//! Answers the requests of a plugin test from a script.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aedile_engine::wit::{CallError, Request, Response};
use reqwest::Url;

use super::CheckedRequest;

/// The requests that a scripted response answers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    /// The origin and the path.
    address: String,
    /// The decoded parameters, sorted. Without them, any query matches.
    query: Option<Vec<(String, String)>>,
    /// Without it, any method matches.
    method: Option<String>,
}

impl Pattern {
    /// Matches requests by their URL, and by their method if one is given.
    pub fn new(method: Option<&str>, url: &str) -> Result<Self, CallError> {
        let mut pattern = Self::of(&CheckedRequest::new(Request {
            method: method.unwrap_or("GET").to_owned(),
            url: url.to_owned(),
            headers: Vec::new(),
            body: Vec::new(),
            timeout_ms: 0,
        })?);
        pattern.method = method.and(pattern.method);
        Ok(pattern)
    }

    fn of(request: &CheckedRequest) -> Self {
        Self {
            address: format!("{}{}", request.origin, request.url.path()),
            query: request.url.query().map(|_| parameters(&request.url)),
            method: Some(request.method.to_string()),
        }
    }

    /// The patterns that match a request, from the most specific.
    fn matching(request: &CheckedRequest) -> [Self; 4] {
        let exact = Self::of(request);
        let any_method = Self {
            method: None,
            ..exact.clone()
        };
        let any_query = Self {
            query: None,
            ..exact.clone()
        };
        let any = Self {
            query: None,
            ..any_method.clone()
        };
        [exact, any_method, any_query, any]
    }
}

fn parameters(url: &Url) -> Vec<(String, String)> {
    let mut pairs = Vec::from_iter(url.query_pairs().into_owned());
    pairs.sort();
    pairs
}

/// For each pattern, the results of successive requests. The last one repeats.
pub type Script = BTreeMap<Pattern, Vec<Result<Response, CallError>>>;

/// A script, and how far a run has got in it.
#[derive(Clone, Debug)]
pub struct Responses {
    script: Arc<Script>,
    positions: BTreeMap<Pattern, usize>,
    /// The parameters of the request that got each result.
    queries: BTreeMap<(Pattern, usize), Vec<(String, String)>>,
}

impl Responses {
    /// The responses of a script of which none has been used.
    pub fn new(script: Script) -> Self {
        Self {
            script: Arc::new(script),
            positions: BTreeMap::new(),
            queries: BTreeMap::new(),
        }
    }

    /// Offers the results that were given since `earlier` again, but only for the same queries. A
    /// service does not repeat a page for a cursor that has moved on.
    pub fn rewind(&mut self, earlier: &Self) {
        self.positions.clone_from(&earlier.positions);
    }

    /// The number of results that will not be given again.
    pub fn consumed(&self) -> usize {
        self.positions.values().sum()
    }

    /// The next result for a request, if the script has any.
    pub fn answer(&mut self, request: &CheckedRequest) -> Option<Result<Response, CallError>> {
        let patterns = Pattern::matching(request);
        let (pattern, results) = patterns
            .iter()
            .find_map(|pattern| self.script.get_key_value(pattern))?;
        let position = self.positions.entry(pattern.clone()).or_default();
        let (query, last) = (parameters(&request.url), results.len().checked_sub(1)?);
        let is_available = |at: &usize| {
            let given_for = self.queries.get(&(pattern.clone(), *at));
            given_for.is_none_or(|expected| *expected == query)
        };
        let at = (*position..last).find(is_available).unwrap_or(last);
        self.queries.insert((pattern.clone(), at), query);
        *position = (at + 1).min(last);
        Some(results[at].clone())
    }

    /// Names a request. Its URL may hold a credential, so this shows only the path segments that the
    /// script has or that are too short for one, and only the parameters that the script names.
    pub fn describe(&self, request: &CheckedRequest) -> String {
        const SHORTEST_TOKEN: usize = 16;
        let mut known = BTreeSet::new();
        for pattern in self.script.keys() {
            known.extend(pattern.address.split('/'));
            known.extend(pattern.query.iter().flatten().map(|(name, _)| &**name));
        }
        let segments = request.url.path().split('/').map(|segment| {
            let is_shown = segment.len() < SHORTEST_TOKEN || known.contains(segment);
            if is_shown { segment } else { "***" }
        });
        let path = Vec::from_iter(segments).join("/");
        let mut text = format!("{} {}{path}", request.method, request.origin);
        for (index, (name, value)) in parameters(&request.url).iter().enumerate() {
            let separator = if index == 0 { '?' } else { '&' };
            let value = if known.contains(&**name) {
                value
            } else {
                "***"
            };
            text += &format!(
                "{separator}{}={}",
                name.escape_debug(),
                value.escape_debug()
            );
        }
        text
    }
}
