//! The `run` interface.

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::run::{
    AttemptInfo, Host, Info, RunTotals, Trigger,
};
use crate::run::context::Context;
use crate::text::sanitize;

impl Host for Context {
    fn input(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.read("run.input", |host| host.run_input())?)
    }

    async fn current(&mut self) -> Returned<Info> {
        self.request("run.current", |host| host.current_run()).await
    }

    fn current_trigger(&mut self) -> wasmtime::Result<Trigger> {
        Ok(self.read("run.current-trigger", |host| host.current_trigger())?)
    }

    fn attempt(&mut self) -> wasmtime::Result<AttemptInfo> {
        Ok(self.read("run.attempt", |host| host.current_attempt())?)
    }

    fn totals(&mut self) -> wasmtime::Result<RunTotals> {
        Ok(self.read("run.totals", |host| host.run_totals())?)
    }

    fn pause(&mut self, mut reason: String) -> wasmtime::Result<()> {
        self.mask.apply(&mut reason);
        Ok(self.read("run.pause", |host| host.pause(&sanitize(&reason)))?)
    }
}
