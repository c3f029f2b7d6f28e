//! Sends a POST or PATCH at most once for a run, and once more for each retry by an operator.

use aedile_marks::{Marker, Progress, digest};
use aedile_plugin::{Failure, Host, Report, Request, Retry};
use serde::{Deserialize, Serialize};

use crate::{Call, Failed, postponed, success};

/// The statuses with which a server asks for the same request again.
const TRY_AGAIN: [u16; 4] = [408, 425, 429, 503];

const NOT_AGAIN: &str = "it may have been carried out, so only `aedile runs retry` sends it again; \
    add --done if it was";

/// What has become of a run's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Delivery {
    latest: Latest,
    /// Whether one from before an operator's retry may have been carried out.
    has_earlier: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Latest {
    /// It was not sent, or the server has asked for it again.
    Due,
    /// It may have been carried out.
    Sent,
    /// The server has refused the request with this digest.
    Refused(u64),
}

impl Progress for Delivery {
    fn has_effect(&self) -> bool {
        self.has_earlier || self.latest == Latest::Sent
    }
}

impl Delivery {
    fn with(self, latest: Latest) -> Self {
        Self { latest, ..self }
    }

    /// Why the request with this digest must not be sent unasked.
    fn obstacle(self, request: u64) -> Option<String> {
        match self.latest {
            Latest::Sent => Some(format!("an earlier attempt got no result; {NOT_AGAIN}")),
            Latest::Refused(refused) if refused == request => {
                Some("the server has refused it in an earlier attempt".to_owned())
            }
            Latest::Due | Latest::Refused(_) => None,
        }
    }
}

pub(crate) fn send(host: &mut impl Host, run: &str, call: &Call<'_>) -> Result<Report, Failure> {
    let mut marker = Marker::<Delivery>::open(host, run);
    if marker.is_finished() {
        return Ok(success(format!(
            "an earlier attempt sent {}",
            call.target()
        )));
    }
    let unmarked = Delivery {
        latest: if host.current_attempt().has_earlier_effects {
            Latest::Sent
        } else {
            Latest::Due
        },
        has_earlier: false,
    };
    let earlier = marker.progress().copied().unwrap_or(unmarked);
    let request = digest_of(&call.request);
    if marker.unused_retry().is_none()
        && let Some(obstacle) = earlier.obstacle(request)
    {
        let reason = format!("{}: {obstacle}", call.target());
        return Err(marker.give_up(host, &earlier, reason));
    }
    call.observe_pause(host)?;
    // A request that is cut off would be in doubt.
    if host.current_attempt().is_stopping {
        return Ok(postponed());
    }

    let due = Delivery {
        latest: Latest::Due,
        has_earlier: earlier.has_effect(),
    };
    let sent = due.with(Latest::Sent);
    marker.announce(host, &due, &sent)?;
    let Failed { failure, status } = match call.send(host) {
        Ok(report) if report.more => {
            marker.note(host, &due);
            return Ok(report);
        }
        Ok(report) => {
            marker.finish(host, &sent);
            return Ok(report);
        }
        Err(failed) => failed,
    };
    let (Failure::Reject(reason) | Failure::Retry(Retry { reason, .. })) = &failure;
    Err(if host.current_attempt().has_sent {
        marker.give_up(host, &sent, format!("{reason}; {NOT_AGAIN}"))
    } else if status.is_some_and(|status| !TRY_AGAIN.contains(&status)) {
        marker.give_up(host, &due.with(Latest::Refused(request)), reason.clone())
    } else {
        marker.note(host, &due);
        failure
    })
}

/// Ends a run whose request an operator has found to be carried out.
pub(crate) fn declare_done(host: &mut impl Host, run: &str, call: &Call<'_>) -> Report {
    let mut marker = Marker::<Delivery>::open(host, run);
    if let Some(delivery) = marker.progress().copied() {
        marker.finish(host, &delivery.with(Latest::Sent));
    }
    success(format!("{} was declared done", call.target()))
}

fn digest_of(request: &Request) -> u64 {
    let headers = request.headers.iter();
    let headers = headers.flat_map(|header| [&header.name, &header.value]);
    let texts = [&request.method, &request.url].into_iter().chain(headers);
    digest(texts.map(String::as_bytes).chain([&*request.body]))
}
