//! The WASI 0.2 environment that language runtimes and standard libraries expect.
//!
//! A plugin gets standard output and error, clocks, randomness and, with the grant
//! `http.send`, outgoing HTTP requests. The file system and socket interfaces are linked, because
//! toolchains import them unconditionally, but there is no directory to open and creating a socket
//! is denied.

mod clocks;
mod http;
mod output;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use wasmtime::component::{Linker, ResourceTable};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};

use super::context::Context;
use output::Output;

/// Adds the WASI interfaces to `linker`.
pub(crate) fn add_to_linker(linker: &mut Linker<Context>) -> wasmtime::Result<()> {
    wasmtime_wasi::p2::add_to_linker_async(linker)?;
    linker.allow_shadowing(true);
    clocks::add_to_linker(linker)?;
    http::add_to_linker(linker)?;
    linker.allow_shadowing(false);
    Ok(())
}

/// One tick's WASI state. It is created on first use, so other ticks do not pay for it.
pub(crate) struct Wasi {
    ctx: WasiCtx,
    /// Every entry belongs to a guest handle, so the handle limit bounds this table.
    table: ResourceTable,
    output: Output,
    http: http::Requests,
}

impl Wasi {
    fn new(mut random: StdRng, max_bytes: usize) -> Self {
        let output = Output::default();
        let ctx = WasiCtx::builder()
            .stdout(output.stdout.clone())
            .stderr(output.stderr.clone())
            .insecure_random_seed(random.random())
            .insecure_random(StdRng::from_rng(&mut random))
            .secure_random(random)
            .max_random_size(max_bytes as u64)
            .allow_tcp(false)
            .allow_udp(false)
            .allow_ip_name_lookup(false)
            .build();
        Self {
            ctx,
            table: ResourceTable::new(),
            http: http::Requests::new(max_bytes),
            output,
        }
    }
}

impl Context {
    fn wasi(&mut self) -> &mut Wasi {
        // Every write passes through here first, so at most one write is ever buffered.
        self.log_output();
        self.wasi.get_or_insert_with(|| {
            let random = match self.host.as_mut().and_then(|host| host.random_key()) {
                Some(key) => StdRng::from_seed(key),
                None => StdRng::seed_from_u64(self.input.seed),
            };
            Box::new(Wasi::new(random, self.limits.host_call_bytes))
        })
    }
}

impl WasiView for Context {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        let wasi = self.wasi();
        WasiCtxView {
            ctx: &mut wasi.ctx,
            table: &mut wasi.table,
        }
    }
}
