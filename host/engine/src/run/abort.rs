//! Maps Wasmtime errors to tick outcomes.

use wasmtime::{Trap, WasmBacktrace};

use crate::host::Fatal;
use crate::limits::LimitName;
use crate::text::{NAME_BYTES, sanitize, sanitize_to};
use crate::tick::TickEnd;

/// The reason the host aborted a tick. It unwinds the plugin as an uncatchable error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AbortReason {
    #[error("the lease was lost")]
    LeaseLost,
    #[error("limit `{0}` exceeded: {1}")]
    Limit(LimitName, String),
    #[error("the host failed: {0}")]
    Host(String),
    #[error("{0}")]
    Denied(String),
    #[error("`{0}` is not available during configuration validation")]
    UnavailableInValidation(&'static str),
}

impl From<Fatal> for AbortReason {
    fn from(fatal: Fatal) -> Self {
        match fatal {
            Fatal::LeaseLost => Self::LeaseLost,
            Fatal::Failed(text) => Self::Host(sanitize(&text)),
            Fatal::Denied(text) => Self::Denied(sanitize(&text)),
            Fatal::Limit(which, detail) => Self::Limit(which, sanitize(&detail)),
        }
    }
}

impl From<AbortReason> for TickEnd {
    fn from(reason: AbortReason) -> Self {
        match reason {
            AbortReason::LeaseLost => Self::LeaseLost,
            AbortReason::Limit(which, detail) => Self::Limit { which, detail },
            AbortReason::Denied(reason) => Self::Reject { reason },
            AbortReason::Host(text) => Self::HostError(text),
            AbortReason::UnavailableInValidation(_) => Self::Trap {
                message: reason.to_string(),
            },
        }
    }
}

/// Classifies the error that ended a tick. `last_error` is the plugin's last error log
/// line, where the SDKs report a panic. `stderr` is the end of its standard error.
pub(crate) fn classify(
    error: &wasmtime::Error,
    mut last_error: Option<&str>,
    mut stderr: Option<&str>,
) -> TickEnd {
    if let Some(reason) = error.downcast_ref::<AbortReason>() {
        return reason.clone().into();
    }
    if let Some(Trap::HostcallFuelExhausted) = error.downcast_ref::<Trap>() {
        return TickEnd::Limit {
            which: LimitName::HostCallBytes,
            detail: "the plugin passed or returned too much data in one call".to_owned(),
        };
    }
    let root = error.root_cause().to_string();
    // Wasmtime has no types for these errors. `tests/integration/engine` checks their wording.
    if root.starts_with("resource limit exceeded") {
        return TickEnd::Limit {
            which: LimitName::Instances,
            detail: sanitize(&root),
        };
    }
    if root.contains("handle limit exceeded") {
        return TickEnd::Limit {
            which: LimitName::Handles,
            detail: sanitize(&root),
        };
    }
    let mut message = match error.downcast_ref::<Trap>() {
        Some(trap) => trap.to_string(),
        None => sanitize(&root),
    };
    if let Some(Trap::MemoryOutOfBounds) = error.downcast_ref::<Trap>() {
        message.push_str(
            " (possibly a stack overflow caused by deep recursion or large local variables)",
        );
    }
    let stack = (last_error.or(stderr).is_none())
        .then(|| call_stack(error))
        .flatten();
    // Every toolchain aborts with this trap, which says nothing about the cause.
    if let Some(Trap::UnreachableCodeReached) = error.downcast_ref::<Trap>()
        && let Some(cause) = last_error.take().or_else(|| stderr.take())
    {
        message = format!("{cause}; the plugin then aborted");
    }
    for (label, text) in [
        ("; its last error: ", last_error),
        ("; stderr: ", stderr),
        ("; call stack: ", stack.as_deref()),
    ] {
        if let Some(text) = text {
            message.push_str(label);
            message.push_str(text);
        }
    }
    TickEnd::Trap { message }
}

/// The innermost functions of a trap, if the module has a name section.
fn call_stack(error: &wasmtime::Error) -> Option<String> {
    const FRAMES: usize = 4;
    let frames = error.downcast_ref::<WasmBacktrace>()?.frames().iter();
    let names: Vec<_> = frames
        .take(FRAMES)
        .filter_map(|frame| Some(sanitize_to(frame.func_name()?, NAME_BYTES)))
        .collect();
    (!names.is_empty()).then(|| names.join(" < "))
}
