//! `wasi:clocks` on the tick's time and the engine's clock.

use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use async_trait::async_trait;
use wasmtime::component::{HasSelf, Linker, Resource};
use wasmtime_wasi::WasiView as _;
use wasmtime_wasi::p2::bindings::clocks::monotonic_clock;
use wasmtime_wasi::p2::bindings::clocks::wall_clock::{self, Datetime};
use wasmtime_wasi::p2::{DynPollable, Pollable, subscribe};

use crate::run::context::Context;
use crate::run::permits::PermitSlot;

pub(super) fn add_to_linker(linker: &mut Linker<Context>) -> wasmtime::Result<()> {
    wall_clock::add_to_linker::<_, HasSelf<Context>>(linker, |context| context)?;
    monotonic_clock::add_to_linker::<_, HasSelf<Context>>(linker, |context| context)
}

fn datetime(millis: u64) -> Datetime {
    let time = Duration::from_millis(millis);
    Datetime {
        seconds: time.as_secs(),
        nanoseconds: time.subsec_nanos(),
    }
}

/// Equals `job.now`: the database's time, constant during the tick.
impl wall_clock::Host for Context {
    fn now(&mut self) -> wasmtime::Result<Datetime> {
        Ok(datetime(u64::try_from(self.input.now).unwrap_or(0)))
    }

    fn resolution(&mut self) -> wasmtime::Result<Datetime> {
        Ok(datetime(1))
    }
}

/// Counts nanoseconds from the start of the tick.
impl monotonic_clock::Host for Context {
    fn now(&mut self) -> wasmtime::Result<u64> {
        Ok(u64::try_from(self.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    fn resolution(&mut self) -> wasmtime::Result<u64> {
        Ok(1)
    }

    fn subscribe_instant(&mut self, when: u64) -> wasmtime::Result<Resource<DynPollable>> {
        let timer = Timer {
            clock: self.clock.clone(),
            slot: self.slot.clone(),
            due: self.started + Duration::from_nanos(when),
        };
        let table = self.ctx().table;
        let timer = table.push(timer)?;
        subscribe(table, timer)
    }

    fn subscribe_duration(&mut self, nanos: u64) -> wasmtime::Result<Resource<DynPollable>> {
        let when = monotonic_clock::Host::now(self)?.saturating_add(nanos);
        self.subscribe_instant(when)
    }
}

struct Timer {
    clock: SharedClock,
    slot: PermitSlot,
    due: BootInstant,
}

#[async_trait]
impl Pollable for Timer {
    async fn ready(&mut self) {
        if self.clock.boot() < self.due {
            self.slot.idle(self.clock.sleep_until(self.due)).await;
        }
    }
}
