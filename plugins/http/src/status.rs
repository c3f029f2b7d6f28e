//! Decides what a response means for the run.

use std::ops::RangeInclusive;
use std::time::Duration;

use aedile_endpoint::retry_after;
use aedile_plugin::Response;
use serde::Deserialize;
use serde_json::Value;

const STATUSES: RangeInclusive<u16> = 200..=599;
const SUCCESSFUL: RangeInclusive<u16> = 200..=299;

/// The statuses that mean success.
#[derive(Debug, Deserialize)]
#[serde(try_from = "Vec<Value>")]
pub(crate) struct Accepted(Vec<RangeInclusive<u16>>);

impl Default for Accepted {
    fn default() -> Self {
        Self(vec![SUCCESSFUL])
    }
}

impl TryFrom<Vec<Value>> for Accepted {
    type Error = &'static str;

    fn try_from(patterns: Vec<Value>) -> Result<Self, Self::Error> {
        let ranges: Option<Vec<_>> = patterns.iter().map(range).collect();
        ranges.filter(|ranges| !ranges.is_empty()).map(Self).ok_or(
            "`accepted-statuses` must list statuses from 200 to 599, such as 204, \"2xx\" or \
             \"200-204\"",
        )
    }
}

fn range(pattern: &Value) -> Option<RangeInclusive<u16>> {
    let text = match pattern {
        Value::String(text) => text.trim().to_ascii_lowercase(),
        other => other.to_string(),
    };
    let (first, last) = match text.strip_suffix("xx") {
        Some(class) => (format!("{class}00"), format!("{class}99")),
        None => {
            let (first, last) = text.split_once('-').unwrap_or((&text, &text));
            (first.to_owned(), last.to_owned())
        }
    };
    let status = |text: String| {
        text.trim()
            .parse()
            .ok()
            .filter(|code| STATUSES.contains(code))
    };
    Some(status(first)?..=status(last)?).filter(|range| !range.is_empty())
}

/// What a response means for the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Success,
    /// The server asks for this long a pause.
    RetryAfter(Duration),
    /// The same request may succeed later.
    Retry,
    Reject,
}

/// Judges a response that arrived at `now`, which counts from the Unix epoch.
pub(crate) fn judge(response: &Response, accepted: &Accepted, now: Duration) -> Verdict {
    let status = response.status;
    if accepted.0.iter().any(|range| range.contains(&status)) {
        return Verdict::Success;
    }
    match (retry_after(response, now), status) {
        (Some(pause), _) => Verdict::RetryAfter(pause),
        // A server answers 409 while it is still processing a request with the same key.
        (None, 408 | 409 | 425 | 429 | 500..) => Verdict::Retry,
        (None, _) => Verdict::Reject,
    }
}
