//! Collects durations from the `took_us` field of Aedile's debug log events.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;

use crate::Samples;

/// A tracing layer that collects durations, in microseconds, until they are taken.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durations(Arc<Mutex<Collected>>);

#[derive(Debug, Default)]
struct Collected {
    /// The durations of built-in plugin ticks.
    ticks: Samples,
    /// The durations of lease queries.
    leases: Samples,
}

impl Durations {
    /// Starts collecting for the whole process.
    pub(crate) fn collect() -> anyhow::Result<Self> {
        let listener = Self::default();
        let targets = Targets::new()
            .with_target("aedile_lease", Level::DEBUG)
            .with_target("aedile_runtime::scheduler", Level::DEBUG);
        let layer = listener.clone().with_filter(targets);
        tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layer))?;
        Ok(listener)
    }

    fn lock(&self) -> MutexGuard<'_, Collected> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a tick and a lease query have completed since the last [`Self::take`].
    pub(crate) fn has_both(&self) -> bool {
        let collected = self.lock();
        collected.ticks.runs() > 0 && collected.leases.runs() > 0
    }

    /// Takes the durations of built-in plugin ticks and lease queries since the last call.
    pub(crate) fn take(&self) -> (Samples, Samples) {
        let collected = std::mem::take(&mut *self.lock());
        (collected.ticks, collected.leases)
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Durations {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let Some(took) = fields.took_us else {
            return;
        };
        match fields.plugin.as_deref() {
            None => self.lock().leases.push(took as f64),
            Some("cleaner" | "expiry") => self.lock().ticks.push(took as f64),
            Some(_) => {}
        }
    }
}

#[derive(Default)]
struct Fields {
    took_us: Option<u64>,
    plugin: Option<String>,
}

impl Visit for Fields {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "took_us" {
            self.took_us = Some(value);
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "plugin" {
            self.plugin = Some(value.to_owned());
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn std::fmt::Debug) {}
}
