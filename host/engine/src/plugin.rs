//! A plugin that is ready to run.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::bindings::generated::PluginPre;
use crate::cache::CompiledModule;
use crate::engine::{Shared, compiled};
use crate::error::LoadError;
use crate::grant::Grant;
use crate::host::Host;
use crate::limits::Limits;
use crate::load::Inspection;
use crate::manifest::Manifest;
use crate::run::{self, Context, Returned};
use crate::shorten::shorten;
use crate::text::sanitize;
use crate::tick::{Control, Metrics, Tick, TickEnd, TickInput, Usage};
use crate::wit::{Failure, Report};

/// A compiled and linked plugin. Clones share the compiled code.
#[derive(Clone)]
pub struct Plugin {
    inner: Arc<Inner>,
}

struct Inner {
    shared: Arc<Shared>,
    inspection: Inspection,
    code: Code,
    /// Whether the last tick was CPU-heavy. The next one then starts on the background pool,
    /// instead of first blocking a thread that other plugins need.
    was_busy: AtomicBool,
}

pub(crate) enum Code {
    Ready(Arc<CompiledModule>),
    /// The module, and its compiled code once that has been needed.
    Deferred(Arc<[u8]>, OnceLock<Arc<CompiledModule>>),
}

impl fmt::Debug for Plugin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Plugin")
            .field("name", &self.manifest().name)
            .field("version", &self.manifest().version)
            .field("digest", &self.digest())
            .finish_non_exhaustive()
    }
}

impl Plugin {
    pub(crate) fn new(shared: Arc<Shared>, inspection: Inspection, code: Code) -> Self {
        Self {
            inner: Arc::new(Inner {
                shared,
                inspection,
                code,
                was_busy: AtomicBool::new(false),
            }),
        }
    }

    /// Compiles a plugin from [`Engine::load_deferred`](crate::Engine::load_deferred). Does
    /// nothing if it is already compiled.
    ///
    /// # Errors
    /// Fails if compiling or linking fails or times out.
    pub async fn prepare(&self) -> Result<(), LoadError> {
        self.code().await.map(drop)
    }

    async fn code(&self) -> Result<&PluginPre<Context>, LoadError> {
        let (bytes, cell) = match &self.inner.code {
            Code::Ready(module) => return Ok(&module.pre),
            Code::Deferred(bytes, cell) => (bytes, cell),
        };
        if let Some(module) = cell.get() {
            return Ok(&module.pre);
        }
        let grants = self.imports().iter().copied().collect();
        // Boxed, because this future is part of every tick's.
        let module = Box::pin(compiled(&self.inner.shared, bytes.clone(), &grants)).await?;
        Ok(&cell.get_or_init(|| module).pre)
    }

    /// The plugin's manifest.
    pub fn manifest(&self) -> &Manifest {
        &self.inner.inspection.manifest
    }

    /// SHA-256 of the bytes it was loaded from, in lower-case hex.
    pub fn digest(&self) -> &str {
        &self.inner.inspection.digest
    }

    /// The grants that the plugin's imports require. It can use nothing else.
    pub fn imports(&self) -> &[Grant] {
        &self.inner.inspection.imports
    }

    /// The description of the plugin's module.
    pub fn inspection(&self) -> &Inspection {
        &self.inner.inspection
    }

    /// Calls the plugin's `validate-config` export, which may use only `job` and `logging`.
    /// The inner result is the plugin's verdict.
    ///
    /// # Errors
    /// Fails if the plugin traps or exceeds a limit.
    pub async fn validate_config(
        &self,
        json: &str,
        limits: &Limits,
    ) -> Result<Result<(), String>, TickEnd> {
        let input = TickInput {
            now: self.inner.shared.clock.unix().0,
            plugin: self.manifest().name.clone(),
            node: String::new(),
            epoch: 0,
            config: json.to_owned(),
            seed: 0,
        };
        let control = Control {
            authority: Arc::new(|| true),
            stop: Default::default(),
        };
        let call = run::Call::ValidateConfig(json.to_owned());
        match self.run(call, input, None, limits, control).await.end? {
            Returned::Config(Ok(())) => Ok(Ok(())),
            Returned::Config(Err(text)) => Ok(Err(sanitize(&shorten(&text)))),
            Returned::Tick(_) => Err(TickEnd::HostError(
                "the engine called the wrong export".to_owned(),
            )),
        }
    }

    /// Runs one tick in a fresh instance.
    ///
    /// Returns once all of the tick's work has stopped: at the latest after
    /// [`Limits::wall`] + [`Limits::grace`], provided that the host does not block its
    /// thread.
    ///
    /// # Cancellation
    ///
    /// Await the future to completion. Dropping it destroys the instance within
    /// milliseconds and cancels any in-flight host call, whose outcome is then unknown.
    pub async fn tick(
        &self,
        input: TickInput,
        host: Box<dyn Host>,
        limits: &Limits,
        control: Control,
    ) -> Tick {
        let outcome = self
            .run(run::Call::Tick, input, Some(host), limits, control)
            .await;
        let end = match outcome.end {
            Ok(Returned::Tick(Ok(report))) => reported(report),
            Ok(Returned::Tick(Err(failure))) => failed(failure),
            Ok(Returned::Config(_)) => {
                TickEnd::HostError("the engine called the wrong export".to_owned())
            }
            Err(end) => end,
        };
        Tick {
            end,
            usage: outcome.usage,
            metrics: outcome.metrics,
            host: outcome.host,
        }
    }

    async fn run(
        &self,
        call: run::Call,
        input: TickInput,
        host: Option<Box<dyn Host>>,
        limits: &Limits,
        control: Control,
    ) -> run::CallOutcome {
        let pre = match self.code().await {
            Ok(pre) => pre,
            Err(error) => {
                return run::CallOutcome {
                    end: Err(TickEnd::HostError(error.to_string())),
                    usage: Usage::default(),
                    metrics: Metrics::default(),
                    host,
                };
            }
        };
        let is_tick = matches!(call, run::Call::Tick);
        let load = run::Load::first(self.inner.was_busy.load(Ordering::Relaxed));
        let slot = self.inner.shared.permits.slot(load);
        let context = Context::new(
            self.inner.shared.clock.clone(),
            input,
            host,
            limits.clone(),
            control,
            slot.clone(),
        );
        let outcome = run::run(&self.inner.shared, pre, call, context).await;
        if is_tick {
            let was_busy = slot.load().has_been_busy();
            self.inner.was_busy.store(was_busy, Ordering::Relaxed);
        }
        outcome
    }
}

fn reported(report: Report) -> TickEnd {
    let report = Report {
        summary: sanitize(&report.summary),
        ..report
    };
    if report.more {
        TickEnd::More(report)
    } else {
        TickEnd::Done(report)
    }
}

fn failed(failure: Failure) -> TickEnd {
    match failure {
        Failure::Retry(retry) => TickEnd::Retry {
            after: Duration::from_millis(retry.after_ms),
            reason: sanitize(&retry.reason),
        },
        Failure::Reject(reason) => TickEnd::Reject {
            reason: sanitize(&reason),
        },
    }
}
