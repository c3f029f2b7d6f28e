//! An operator's machine: it deploys modules and adds holds as the command line does, through
//! the log and the store.

use std::sync::OnceLock;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control as control;
use aedile_control::hold::Target;
use aedile_control::{Action, ModuleRef, Record, StoredModule, hold};
use aedile_log::{Log, LogOptions};
use aedile_tests_support::guests::section;
use bytes::Bytes;

use crate::node;
use crate::plan::{Fault, Module};
use crate::world::Port;

/// The delay before retrying a failed deployment.
const AGAIN: Duration = Duration::from_secs(1);

/// The maximum number of attempts per deployment.
const TRIES: usize = 10;

/// A replacement for the cleaner that traps on every tick.
const BROKEN: &str = r#";; grants: state
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (unreachable))"#;

/// A plugin that calls `expire-reservations` in an endless loop.
const FLOOD: &str = r#";; grants: commands.expire-reservations
(import "aedile:maintenance/commands@0.1.0" "expire-reservations" (func $expire (param i32)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (loop $again (call $expire (i32.const 2048)) (br $again)) (unreachable))"#;

/// A plugin that tries to clean and delete the first 512 objects regardless of their state,
/// and to write a key that it does not own.
const LIAR: &str = r#";; grants: commands.clean-destroyed, commands.put-kv, storage.delete
(import "aedile:maintenance/commands@0.1.0" "clean-destroyed" (func $clean (param i32 i32 i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(import "aedile:maintenance/storage@0.1.0" "delete" (func $delete (param i32 i32 i32)))
(data (i32.const 4096) "streams/theirs")
(data (i32.const 5120) "\00\10\00\00\0e\00\00\00\00\10\00\00\01\00\00\00")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $id i32)
    (loop $next
        (i64.store
            (i32.add (i32.const 8192) (i32.shl (local.get $id) (i32.const 3)))
            (i64.extend_i32_u (local.get $id)))
        (local.set $id (i32.add (local.get $id) (i32.const 1)))
        (br_if $next (i32.lt_u (local.get $id) (i32.const 512))))
    (call $clean (i32.const 8192) (i32.const 512) (i32.const 2048))
    (call $put (i32.const 5120) (i32.const 1) (i32.const 2048))
    (call $delete (i32.const 8192) (i32.const 512) (i32.const 2048))
    (i32.const 1024))"#;

/// A module and the plugin name to deploy it under.
#[derive(Debug)]
pub(crate) struct Deployable {
    pub(crate) name: &'static str,
    pub(crate) bytes: Bytes,
}

/// Returns a module's name and bytes, which are built once and cached.
pub(crate) fn deployable(module: Module) -> &'static Deployable {
    static MADE: OnceLock<[Deployable; 4]> = OnceLock::new();
    let made = MADE.get_or_init(|| {
        let mut newer = aedile_builtins::CLEANER.to_vec();
        // A custom section changes the digest but not the behaviour.
        section(&mut newer, 0, b"\x05build2");
        let text = |name, text| Deployable {
            name,
            bytes: aedile_tests_support::guests::module(name, text).into(),
        };
        [
            Deployable {
                name: "cleaner",
                bytes: newer.into(),
            },
            text("cleaner", BROKEN),
            text("liar", LIAR),
            text("flood", FLOOD),
        ]
    });
    &made[module as usize]
}

/// Carries out each deployment and hold at its scheduled time, in up to [`TRIES`] attempts.
pub(crate) async fn run(port: Port, clock: SharedClock, faults: Vec<(Duration, Fault)>) {
    let began = clock.boot();
    for (at, fault) in faults {
        if !matches!(fault, Fault::Deploy(_) | Fault::Hold(..)) {
            continue;
        }
        clock.sleep_until(began + at).await;
        for _ in 0..TRIES {
            if let Some(done) = carry_out(&port, &clock, fault).await {
                port.shared.lock().fired(done);
                break;
            }
            clock.sleep(AGAIN).await;
        }
    }
}

async fn carry_out(port: &Port, clock: &SharedClock, fault: Fault) -> Option<&'static str> {
    let log = log(port, clock).await?;
    let done = match fault {
        Fault::Deploy(module) => deploy(port, clock, &log, module)
            .await
            .map(|()| match module {
                Module::Cleaner => "a plugin was swapped",
                Module::BrokenCleaner => "a broken plugin was deployed",
                Module::Liar => "a plugin lies",
                Module::Flood => "a plugin floods",
            }),
        Fault::Hold(stream, long) => add_hold(clock, &log, stream, long).await,
        _ => None,
    };
    log.close().await;
    done
}

/// Opens the log, as each command of an operator does.
pub(crate) async fn log(port: &Port, clock: &SharedClock) -> Option<Log> {
    let options = LogOptions {
        node: "operator".to_owned(),
        ..LogOptions::default()
    };
    node::log(port, clock, options).await
}

/// Holds the newest live object, or a stream that has data in it.
async fn add_hold(
    clock: &SharedClock,
    log: &Log,
    stream: bool,
    long: Duration,
) -> Option<&'static str> {
    let object = log.view().state.objects_after(None).last()?;
    let (target, done) = if stream {
        (
            Target::Stream(object.ranges.first()?.stream),
            "a stream was held",
        )
    } else {
        (Target::Object(object.id), "an object was held")
    };
    let until = log.database_now().await.ok()?.0 + long.as_millis() as i64;
    let added = hold::add(log, clock, target, ("operator", ""), Some(until));
    added.await.ok().map(|_| done)
}

async fn deploy(port: &Port, clock: &SharedClock, log: &Log, module: Module) -> Option<()> {
    let Deployable { name, bytes } = deployable(module);
    let put = node::store(port, clock)?.put_module(bytes.clone()).await;
    let digest = put.ok()?.digest;
    let newest = control::latest(&log.view().state, name);
    let previous = newest
        .and_then(Result::ok)
        .map_or(0, |newest| newest.number);
    let stored = StoredModule {
        digest: digest.to_string(),
        size: bytes.len() as u64,
        signature: None,
        source: None,
    };
    let mut record = Record::new(
        Action::Deploy,
        ModuleRef::Stored(stored),
        "0.1.0".to_owned(),
    );
    let manifest = node::shared_engine().inspect(bytes).ok()?.manifest;
    record.spec.grants = manifest.grants.iter().map(ToString::to_string).collect();
    record.spec.limits.commands = Some(20);
    let written = control::write(log, name, previous, record).await;
    written.ok().map(drop)
}
