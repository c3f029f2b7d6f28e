//! One tick of one plugin, and what it means for what comes next.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aedile_clock::UnixMillis;
use aedile_engine::{Control, Grant, Host, TRACES, TickEnd, TickInput, Usage};
use aedile_log::View;
use tracing::field::Empty;
use tracing::{Instrument as _, Span};

use crate::backend::{Backend, BackendError};
use crate::guard::{Guards, KeyRule};
use crate::host::notes::{Noted, Notes};
use crate::host::{KvQuota, PluginHost};
use crate::model::entropy::tick_seed;
use crate::model::tick::{TickOutcome, describe};
use crate::source::LoadedPlugin;

/// Who leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LeaderIdentity {
    /// Name of this node.
    pub(crate) node: String,
    /// Epoch of the lease.
    pub(crate) epoch: u64,
}

/// A tick that has ended.
#[derive(Clone, Debug)]
pub(crate) struct TickResult {
    pub(crate) started: UnixMillis,
    /// The tick's time, by the database's clock; none if it was not to be had.
    pub(crate) now: Option<UnixMillis>,
    /// Who asked for it; empty if it was due.
    pub(crate) asked: Vec<String>,
    pub(crate) took: Duration,
    pub(crate) end: TickOutcome,
    pub(crate) more: bool,
    pub(crate) done: u64,
    pub(crate) failed: u64,
    /// What its calls achieved: objects deleted, commands that changed something.
    pub(crate) effects: u64,
    /// It got on with something that takes several ticks.
    pub(crate) advanced: bool,
    pub(crate) cpu: Duration,
    /// All that it used.
    pub(crate) usage: Usage,
    pub(crate) peak_memory: usize,
    pub(crate) log_dropped: u64,
    pub(crate) counters: BTreeMap<String, u64>,
    pub(crate) gauges: BTreeMap<String, f64>,
    /// What it said and was told.
    pub(crate) noted: Noted,
}

impl TickResult {
    /// Whether the plugin is to tick again at once: it says that more is waiting
    /// and has achieved something, so it does not spin.
    pub(crate) fn should_continue(&self) -> bool {
        self.more
            && (self.effects > 0 || self.advanced)
            && self.end.failure.is_none()
            && !self.end.lost
    }

    /// One that has ended so, with nothing done.
    pub(super) fn ended(started: UnixMillis, end: &TickEnd) -> Self {
        Self {
            started,
            now: None,
            asked: Vec::new(),
            took: Duration::ZERO,
            end: describe(end),
            more: false,
            done: 0,
            failed: 0,
            effects: 0,
            advanced: false,
            cpu: Duration::ZERO,
            usage: Usage::default(),
            peak_memory: 0,
            log_dropped: 0,
            counters: BTreeMap::new(),
            gauges: BTreeMap::new(),
            noted: Noted::default(),
        }
    }

    #[cfg(test)]
    pub(super) fn so(
        text: &str,
        failure: Option<crate::model::schedule::Failure>,
        lost: bool,
    ) -> Self {
        let mut ticked = Self::ended(UnixMillis(0), &TickEnd::LeaseLost);
        text.clone_into(&mut ticked.end.text);
        ticked.end.failure = failure;
        ticked.end.lost = lost;
        ticked
    }

    /// One that could not begin.
    fn troubled(started: UnixMillis, trouble: BackendError) -> Self {
        match trouble {
            BackendError::LeaseLost => Self::ended(started, &TickEnd::LeaseLost),
            // Not the plugin's fault: it waits and is not charged.
            BackendError::Unavailable(reason) => Self::ended(
                started,
                &TickEnd::Retry {
                    after: Duration::ZERO,
                    reason,
                },
            ),
        }
    }

    /// Say in its span how it ended.
    fn tell(&self, span: &Span) {
        span.record("outcome", self.end.outcome);
        span.record("says", self.end.text.as_str());
        // Collectors know no unsigned numbers: they would come as text.
        span.record("cpu_us", self.cpu.as_micros() as i64);
        span.record("peak_memory", self.peak_memory as i64);
        span.record("commands", self.usage.commands as i64);
        span.record("storage_operations", self.usage.storage_operations as i64);
        if self.end.failure.is_some() {
            span.record("otel.status_code", "error");
        }
    }

    /// Whether it did something or failed.
    pub(crate) fn worth_a_record(&self) -> bool {
        self.effects > 0
            || self.done > 0
            || self.failed > 0
            || self.end.failure.is_some()
            || !self.asked.is_empty()
    }
}

/// Run one tick on a view that has caught up with the log, and leave a trace of it.
pub(crate) async fn tick<B: Backend + std::fmt::Debug>(
    guards: &Arc<Guards<B>>,
    loaded: &LoadedPlugin,
    identity: &LeaderIdentity,
    control: Control,
) -> TickResult {
    let span = tracing::info_span!(
        target: TRACES,
        "tick",
        otel.name = %format_args!("tick {}", loaded.name()),
        plugin = loaded.name(),
        version = loaded.plugin.manifest().version,
        epoch = identity.epoch as i64,
        outcome = Empty,
        says = Empty,
        cpu_us = Empty,
        peak_memory = Empty,
        commands = Empty,
        storage_operations = Empty,
        otel.status_code = Empty,
    );
    let ticked = untraced(guards, loaded, identity, control)
        .instrument(span.clone())
        .await;
    ticked.tell(&span);
    ticked
}

async fn untraced<B: Backend + std::fmt::Debug>(
    guards: &Arc<Guards<B>>,
    loaded: &LoadedPlugin,
    identity: &LeaderIdentity,
    control: Control,
) -> TickResult {
    let clock = guards.backend.clock().clone();
    let (began, started) = (clock.boot(), clock.unix());
    let view = async {
        let view = guards.backend.fresh().await?;
        guards.look_at_owners(&view.state).await?;
        Ok(view)
    };
    match view.await {
        Ok(view) => {
            tick_on(guards, loaded, identity, control, view, |host| {
                Box::new(host)
            })
            .await
        }
        Err(trouble) => TickResult {
            took: clock.boot().since(began),
            ..TickResult::troubled(started, trouble)
        },
    }
}

/// Run one tick on a view, its calls through what `wrap` makes of its host.
pub(crate) async fn tick_on<B: Backend + std::fmt::Debug>(
    guards: &Arc<Guards<B>>,
    loaded: &LoadedPlugin,
    identity: &LeaderIdentity,
    control: Control,
    view: Arc<View>,
    wrap: impl FnOnce(PluginHost<B>) -> Box<dyn Host>,
) -> TickResult {
    let seed = tick_seed(loaded.plugin.digest(), view.index);
    tick_seeded(guards, loaded, identity, control, (view, seed), wrap).await
}

/// Run one tick on a view, with this seed.
pub(crate) async fn tick_seeded<B: Backend + std::fmt::Debug>(
    guards: &Arc<Guards<B>>,
    loaded: &LoadedPlugin,
    identity: &LeaderIdentity,
    control: Control,
    (view, seed): (Arc<View>, u64),
    wrap: impl FnOnce(PluginHost<B>) -> Box<dyn Host>,
) -> TickResult {
    let clock = guards.backend.clock().clone();
    let (began, started) = (clock.boot(), clock.unix());
    let now = if can_act_on_age(loaded) {
        guards.backend.now().await
    } else {
        guards.backend.time().await.map(|time| time.now)
    };
    let now = match now {
        Ok(now) => now,
        Err(trouble) => {
            return TickResult {
                took: clock.boot().since(began),
                ..TickResult::troubled(started, trouble)
            };
        }
    };
    let effects = Arc::new(AtomicU64::new(0));
    let advanced = Arc::new(AtomicBool::new(false));
    let notes = Arc::new(Notes::default());
    let name = loaded.name();
    let input = TickInput {
        now: now.0,
        plugin: name.to_owned(),
        node: identity.node.clone(),
        epoch: identity.epoch,
        config: loaded.config.clone(),
        seed,
    };
    let host = PluginHost {
        guards: guards.clone(),
        plugin: name.into(),
        view,
        now: now.0,
        keys: KeyRule::new(name, loaded.settings.kv_prefixes.clone()),
        room: KvQuota::new(loaded.settings.limits.kv_bytes),
        names: std::sync::OnceLock::new(),
        trim_deadline: std::sync::OnceLock::new(),
        effects: effects.clone(),
        advanced: advanced.clone(),
        notes: notes.clone(),
    };
    let limits = &loaded.settings.limits;
    let tick = loaded.plugin.tick(input, wrap(host), limits, control).await;
    let mut ticked = TickResult {
        now: Some(now),
        effects: effects.load(Ordering::Relaxed),
        advanced: advanced.load(Ordering::Relaxed),
        cpu: tick.usage.cpu,
        usage: tick.usage,
        peak_memory: tick.usage.peak_memory,
        log_dropped: tick.usage.log_dropped,
        counters: tick.metrics.counters,
        gauges: tick.metrics.gauges,
        noted: notes.take(),
        took: clock.boot().since(began),
        ..TickResult::ended(started, &tick.end)
    };
    if let TickEnd::Done(report) | TickEnd::More(report) = &tick.end {
        ticked.done = report.done;
        ticked.failed = report.failed;
        ticked.more = report.more;
    }
    ticked
}

/// Whether a wrong time could make the plugin do harm. Reading cannot, and nor can
/// draining the destroyed queue, where the host enforces holds and the window.
fn can_act_on_age(loaded: &LoadedPlugin) -> bool {
    !loaded.manifest().grants.iter().all(|grant| {
        matches!(
            grant,
            Grant::State
                | Grant::Metrics
                | Grant::Commands("clean-destroyed")
                | Grant::Storage("delete" | "list" | "head" | "read")
        )
    })
}
