//! Per-tick state, stored in the Wasmtime store.

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use tracing::Instrument as _;

use super::abort::AbortReason;
use super::meter::Meter;
use super::permits::PermitSlot;
use super::quota::Quota;
use super::wasi::Wasi;
use crate::TRACES;
use crate::host::{Call, Host};
use crate::limits::{LimitName, Limits};
use crate::mask::Mask;
use crate::tick::{Control, Metrics, TickInput, Usage};
use crate::waited::WaitedTime;
use crate::wit::HostError;

/// An in-flight host call.
pub(crate) type Pending<'a, T> = Pin<Box<dyn Future<Output = Call<T>> + Send + 'a>>;

/// Signals that a tick must end. The first reason set wins.
#[derive(Clone, Debug, Default)]
pub(crate) struct AbortSignal(Arc<OnceLock<AbortReason>>);

impl AbortSignal {
    pub(crate) fn set(&self, reason: AbortReason) {
        let _ = self.0.set(reason);
    }

    pub(crate) fn get(&self) -> Option<&AbortReason> {
        self.0.get()
    }
}

/// The state available to host calls during a tick.
pub(crate) struct Context {
    pub(crate) clock: SharedClock,
    pub(crate) input: TickInput,
    /// `None` during `validate-config`.
    pub(crate) host: Option<Box<dyn Host>>,
    pub(crate) limits: Limits,
    pub(crate) control: Control,
    pub(crate) meter: Meter,
    pub(crate) quota: Quota,
    pub(crate) abort: AbortSignal,
    pub(crate) slot: PermitSlot,
    pub(crate) started: BootInstant,
    pub(crate) waited: WaitedTime,
    pub(crate) usage: Usage,
    pub(crate) metrics: Metrics,
    /// Bytes of log lines so far.
    pub(crate) logged: usize,
    /// The last line logged as an error.
    pub(crate) last_error: Option<String>,
    /// The secrets that must not appear in its text.
    pub(crate) mask: Mask,
    /// `None` until the plugin uses WASI.
    pub(crate) wasi: Option<Box<Wasi>>,
}

impl Context {
    pub(crate) fn new(
        clock: SharedClock,
        input: TickInput,
        mut host: Option<Box<dyn Host>>,
        limits: Limits,
        control: Control,
        slot: PermitSlot,
    ) -> Self {
        Self {
            meter: Meter::new(clock.clone()),
            quota: Quota::new(&limits),
            abort: AbortSignal::default(),
            slot,
            started: clock.boot(),
            waited: host
                .as_deref_mut()
                .map(Host::waited_time)
                .unwrap_or_default(),
            usage: Usage::default(),
            metrics: Metrics::default(),
            logged: 0,
            last_error: None,
            mask: Mask::default(),
            wasi: None,
            clock,
            input,
            host,
            limits,
            control,
        }
    }

    /// The wall time since the tick started.
    pub(crate) fn elapsed(&self) -> Duration {
        self.clock.boot().since(self.started)
    }

    /// What remains of the wall limit.
    pub(crate) fn wall_left(&self) -> Duration {
        let wall = self.limits.wall;
        wall.saturating_sub(self.waited.charge(self.elapsed(), wall))
    }

    /// Checks the abort signal, the authority and the time limits.
    pub(crate) fn check_runnable(&self) -> Result<(), AbortReason> {
        if let Some(reason) = self.abort.get() {
            return Err(reason.clone());
        }
        if !(self.control.authority)() {
            return Err(AbortReason::LeaseLost);
        }
        if self.meter.has_spent(self.limits.cpu) {
            return Err(AbortReason::Limit(
                LimitName::Cpu,
                format!("the plugin used {:?} of CPU time", self.limits.cpu),
            ));
        }
        if self.wall_left().is_zero() {
            return Err(wall_limit_exceeded(&self.limits));
        }
        Ok(())
    }

    /// Makes a synchronous, in-memory host call.
    pub(crate) fn read<T>(
        &mut self,
        function: &'static str,
        call: impl FnOnce(&mut dyn Host) -> T,
    ) -> Result<T, AbortReason> {
        self.check_runnable()?;
        let host = self
            .host
            .as_deref_mut()
            .ok_or(AbortReason::UnavailableInValidation(function))?;
        let answer = call(host);
        self.check_runnable()?;
        Ok(answer)
    }

    /// Makes an asynchronous host call without charging CPU time. A result that arrives
    /// after the term has ended is not passed to the plugin.
    pub(crate) async fn call_host<T>(
        &mut self,
        function: &'static str,
        call: impl for<'a> FnOnce(&'a mut dyn Host) -> Pending<'a, T> + Send,
    ) -> Result<Result<T, HostError>, AbortReason> {
        self.check_runnable()?;
        self.log_output();
        let meter = self.meter.clone();
        let host = self
            .host
            .as_deref_mut()
            .ok_or(AbortReason::UnavailableInValidation(function))?;
        self.slot.release();
        let span = tracing::info_span!(target: TRACES, "call", otel.name = function);
        let answer = meter.free(call(host)).instrument(span).await;
        self.check_runnable()?;
        Ok(answer?.map_err(|error| match error {
            HostError::InvalidArgument(text) => {
                HostError::InvalidArgument(crate::text::sanitize(&text))
            }
            HostError::Unavailable(text) => HostError::Unavailable(crate::text::sanitize(&text)),
        }))
    }

    /// Count commands about to be proposed.
    pub(crate) fn count_commands(&mut self, more: u64) -> Result<(), AbortReason> {
        let sum = self.usage.commands.saturating_add(more);
        if sum > self.limits.commands {
            return Err(AbortReason::Limit(
                LimitName::Commands,
                format!(
                    "the plugin tried to propose {sum} commands; {} are allowed",
                    self.limits.commands
                ),
            ));
        }
        self.usage.commands = sum;
        Ok(())
    }

    /// Count requests about to be sent to the store.
    pub(crate) fn count_storage(&mut self, more: u64) -> Result<(), AbortReason> {
        let sum = self.usage.storage_operations.saturating_add(more);
        let limit = self.limits.storage_operations;
        if sum > limit {
            return Err(AbortReason::Limit(
                LimitName::StorageOperations,
                format!(
                    "the plugin tried to send {sum} requests to the store; {limit} are allowed"
                ),
            ));
        }
        self.usage.storage_operations = sum;
        Ok(())
    }
}

/// The abort reason for exceeding the wall time limit.
pub(crate) fn wall_limit_exceeded(limits: &Limits) -> AbortReason {
    AbortReason::Limit(
        LimitName::Wall,
        format!("the tick took longer than {:?}", limits.wall),
    )
}
