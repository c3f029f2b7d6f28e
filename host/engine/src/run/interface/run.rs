//! The `run` interface.

use crate::bindings::generated::aedile::maintenance::run::Host;
use crate::run::context::Context;

impl Host for Context {
    fn input(&mut self) -> wasmtime::Result<Option<String>> {
        Ok(self.read("run.input", |host| host.run_input())?)
    }
}
