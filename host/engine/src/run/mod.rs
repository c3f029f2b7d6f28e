//! Runs one plugin export in a fresh store.
//!
//! While guest code runs, limits are checked by an epoch callback every 10 ms and around
//! every host call. Epochs cannot interrupt a pending host call, so a watchdog polls at the
//! same rate. The first abort reason wins.

mod abort;
mod context;
pub(crate) mod interface;
mod load;
mod meter;
mod page;
mod permits;
mod quota;
mod uncaught;
pub(crate) mod wasi;

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;

use futures_util::FutureExt;
use wasmtime::{Store, UpdateDeadline};

use crate::bindings::generated::PluginPre;
use crate::engine::Shared;
use crate::host::Host;
use crate::limits::Limits;
use crate::text::sanitize;
use crate::tick::{Control, Metrics, TickEnd, Usage};
use crate::ticker::{PERIOD, Ticker};
use crate::waited::WaitedTime;
use crate::wit::{Failure, Report};
use abort::{AbortReason, classify};
pub(crate) use context::Context;
use context::{AbortSignal, wall_limit_exceeded};
pub(crate) use load::Load;
pub(crate) use permits::{CpuPermits, PermitSlot};

/// Which export to call.
pub(crate) enum Call {
    Tick,
    ValidateConfig(String),
}

/// The return value of an export.
pub(crate) enum Returned {
    Tick(Result<Report, Failure>),
    Config(Result<(), String>),
}

/// The outcome of a call.
pub(crate) struct CallOutcome {
    pub(crate) end: Result<Returned, TickEnd>,
    pub(crate) usage: Usage,
    pub(crate) metrics: Metrics,
    pub(crate) host: Option<Box<dyn Host>>,
}

/// Runs one call to completion, catching host panics. If the future is dropped, the plugin
/// can make no further host calls and its instance is freed within milliseconds.
pub(crate) async fn run(
    shared: &Arc<Shared>,
    pre: &PluginPre<Context>,
    call: Call,
    context: Context,
) -> CallOutcome {
    let started = context.started;
    let slot = context.slot.clone();
    let _abort = AbortOnDrop(context.abort.clone());
    // No state that a panic could leave inconsistent is used afterwards.
    let outcome = AssertUnwindSafe(run_in_store(shared.clone(), pre.clone(), call, context));
    let outcome = outcome.catch_unwind().boxed();
    let in_background = move || slot.load().in_background();
    let outcome = match shared.background.run(outcome, in_background).await {
        Ok(Ok(outcome)) => Ok(outcome),
        Ok(Err(payload)) => Err(format!(
            "a host call panicked: {}",
            panic_text(payload.as_ref())
        )),
        Err(reason) => Err(sanitize(&format!(
            "the plugin's task ended unexpectedly: {reason}"
        ))),
    };
    outcome.unwrap_or_else(|reason| CallOutcome {
        end: Err(TickEnd::HostError(reason)),
        usage: Usage {
            wall: shared.clock.boot().since(started),
            ..Usage::default()
        },
        metrics: Metrics::default(),
        host: None,
    })
}

/// Aborts a call that is still running on another thread when its caller is dropped.
struct AbortOnDrop(AbortSignal);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        // This has no effect if the call has already finished.
        self.0.set(AbortReason::LeaseLost);
    }
}

fn panic_text(payload: &(dyn std::any::Any + Send)) -> String {
    let text = payload
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    sanitize(text.unwrap_or("without a message"))
}

async fn run_in_store(
    shared: Arc<Shared>,
    pre: PluginPre<Context>,
    call: Call,
    mut context: Context,
) -> CallOutcome {
    context.mask_configuration();
    context.update_mask();
    let _running = shared.ticker.as_ref().map(Ticker::begin_call);
    let watchdog = Watchdog {
        shared: shared.clone(),
        limits: context.limits.clone(),
        control: context.control.clone(),
        abort: context.abort.clone(),
        slot: context.slot.clone(),
        waited: context.waited.clone(),
    };
    let meter = context.meter.clone();
    let mut store = Store::new(&shared.wasm, context);
    store.limiter(|context| &mut context.quota);
    let limits = &watchdog.limits;
    store.set_hostcall_fuel(limits.host_call_bytes);
    store.set_max_component_handles(limits.handles);
    // Fuel is only counted. Time limits bound the tick.
    let counts = shared.options.count_fuel && store.set_fuel(u64::MAX).is_ok();
    store.set_epoch_deadline(1);
    store.epoch_deadline_callback(|store| {
        let context = store.data();
        context.check_runnable()?;
        let next = context.slot.yield_now();
        Ok(UpdateDeadline::YieldCustom(1, Box::pin(next)))
    });
    let charged = meter.charged(invoke(&mut store, &pre, call));
    let returned = watchdog
        .supervise(watchdog.slot.observe(&meter, charged))
        .await;
    let left = if counts { store.get_fuel().ok() } else { None };
    let mut context = store.into_data();
    let stderr = context.finish_output();
    context.slot.release();
    let mut end = match returned {
        Ok(Ok(returned)) => uncaught::check(returned, context.last_error.as_deref()),
        Ok(Err(error)) => Err(classify(
            &error,
            context.last_error.as_deref(),
            stderr.as_deref(),
        )),
        Err(reason) => Err(reason.into()),
    };
    if let Some(text) = unmasked_text(&mut end) {
        context.mask.apply(text);
    }
    let usage = Usage {
        cpu: context.meter.spent(),
        wall: context.elapsed(),
        peak_memory: context.quota.peak,
        fuel: left.map_or(0, |left| u64::MAX - left),
        ..context.usage
    };
    CallOutcome {
        end,
        usage,
        metrics: context.metrics,
        host: context.host,
    }
}

/// The text of an outcome, if it can still contain a secret.
fn unmasked_text(end: &mut Result<Returned, TickEnd>) -> Option<&mut String> {
    match end {
        Ok(Returned::Tick(Ok(report))) => Some(&mut report.summary),
        Ok(Returned::Tick(Err(Failure::Retry(retry)))) => Some(&mut retry.reason),
        Ok(Returned::Tick(Err(Failure::Reject(text))) | Returned::Config(Err(text)))
        | Err(TickEnd::Limit { detail: text, .. } | TickEnd::HostError(text)) => Some(text),
        // A trap quotes lines that are already masked.
        Ok(Returned::Config(Ok(()))) | Err(_) => None,
    }
}

async fn invoke(
    store: &mut Store<Context>,
    pre: &PluginPre<Context>,
    call: Call,
) -> wasmtime::Result<Returned> {
    let plugin = pre.instantiate_async(&mut *store).await?;
    let exports = plugin.aedile_maintenance_maintenance();
    match call {
        Call::Tick => exports.call_tick(store).await.map(Returned::Tick),
        Call::ValidateConfig(config) => exports
            .call_validate_config(store, &config)
            .await
            .map(Returned::Config),
    }
}

/// Enforces the wall time limit and the authority while a call is pending.
struct Watchdog {
    shared: Arc<Shared>,
    limits: Limits,
    control: Control,
    abort: AbortSignal,
    slot: PermitSlot,
    waited: WaitedTime,
}

impl Watchdog {
    /// Awaits `call`. After an abort, an in-flight host call gets the grace period; then
    /// `call` is dropped and the reason returned. A plugin that sleeps, or waits for a CPU
    /// permit or a SQL call, is dropped immediately.
    async fn supervise<F: Future>(&self, call: F) -> Result<F::Output, AbortReason> {
        let clock = &self.shared.clock;
        let started = clock.boot();
        let mut call = pin!(call);
        let mut aborted_at = None;
        loop {
            tokio::select! {
                biased;
                output = &mut call => return Ok(output),
                () = clock.sleep(PERIOD) => {}
            }
            let now = clock.boot();
            if self.waited.charge(now.since(started), self.limits.wall) >= self.limits.wall {
                self.abort.set(wall_limit_exceeded(&self.limits));
            } else if !(self.control.authority)() {
                self.abort.set(AbortReason::LeaseLost);
            }
            let Some(reason) = self.abort.get() else {
                continue;
            };
            let since = *aborted_at.get_or_insert(now);
            if now.since(since) >= self.limits.grace || self.slot.is_waiting() {
                return Err(reason.clone());
            }
        }
    }
}
