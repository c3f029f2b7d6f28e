//! Plugins that show in the log what runs.
//!
//! Each tick writes the key `tick/INPUT`. Its value is the version, the number of ticks with that
//! input, the rights that worked, and the configuration. Dry runs write nothing, so the model sees only live ticks.
//!
//! | Version | Behaviour |
//! |---|---|
//! | 0, 2 | Works. The deployed probe's version 2 requests one more function |
//! | 1 | Traps once version 3 has run, as if it could not read the newer state |
//! | 3 | Works |
//! | 4 | Passes the preflight, and traps on a node |
//! | 5 | Traps on any input |

use std::collections::BTreeMap;
use std::sync::OnceLock;

use super::rights::{FUNCTION, KEY_PREFIX, NEEDS_FUNCTION, STREAM_PREFIX};
use super::{Plugin, VERSIONS, timed};

pub(super) const GRANTS: [&str; 3] = ["state", "run.input", "commands.put-kv"];
/// The version that traps on any input.
pub(super) const FAILS_INPUTS: u8 = 5;
/// The ticks that [`Job::Long`](super::Job::Long) needs.
pub(super) const LONG_TICKS: u8 = 20;
/// The ticks that [`Job::Retries`](super::Job::Retries) needs.
pub(super) const RETRY_TICKS: u8 = 3;

/// All versions of all probes.
pub(crate) fn modules() -> &'static BTreeMap<(Plugin, u8), Vec<u8>> {
    static MODULES: OnceLock<BTreeMap<(Plugin, u8), Vec<u8>>> = OnceLock::new();
    MODULES.get_or_init(|| {
        let probes = Plugin::ALL.into_iter().filter(|plugin| plugin.is_probe());
        probes
            .flat_map(|plugin| (1..=VERSIONS).map(move |version| (plugin, version)))
            .chain([(Plugin::Builtin, 0)])
            .map(|(plugin, version)| ((plugin, version), build(plugin, version)))
            .chain(timed::VERSIONS.map(|version| ((Plugin::Timed, version), timed::build(version))))
            .collect()
    })
}

/// The import and the code with which a probe tries its prefixes, and notes at 514 those that are
/// not denied. Its content type is invalid, so nothing is sent to PicoMQ's API.
fn try_rights() -> (&'static str, String) {
    const REJECTED: u8 = 2;
    const DENIED: u8 = 3;
    let import = r#"(import "aedile:maintenance/records@0.1.0" "create" (func $create (param i32 i32 i32 i32 i32)))"#;
    let code = format!(
        "(call $write (i32.const 320) (i32.const {key}) (i32.const 2))
         (i32.store8 (i32.const 514) (if (result i32) (i32.load8_u (i32.const 2112))
             (then (i32.const 1))
             (else (i32.ne (i32.load8_u (i32.load (i32.const 2116))) (i32.const {REJECTED})))))
         (call $create (i32.const 384) (i32.const {stream}) (i32.const 448) (i32.const 3) (i32.const 2144))
         (if (i32.ne (i32.load8_u (i32.const 2152)) (i32.const {DENIED})) (then
             (i32.store8 (i32.const 514) (i32.or (i32.load8_u (i32.const 514)) (i32.const 2)))))",
        key = KEY_PREFIX.len() + 1,
        stream = STREAM_PREFIX.len() + 1,
    );
    (import, code)
}

fn build(plugin: Plugin, version: u8) -> Vec<u8> {
    let name = plugin.name();
    let module = name.split_once('.').map_or(name, |(module, _)| module);
    let mut grants = GRANTS.to_vec();
    let (mut import, mut rights) = ("", String::new());
    if plugin == Plugin::Deployed {
        grants.push("records.append");
        grants.extend((version == NEEDS_FUNCTION).then_some(FUNCTION));
        (import, rights) = try_rights();
    }
    let tick = format!("aedile/kv/{name}/tick/");
    let tick_length = tick.len();
    let format = format!("aedile/kv/{name}/format");
    let format_key = format!("(i32.const 256) (i32.const {})", format.len());
    let behaviour = match version {
        1 => format!(
            "(call $get {format_key} (i32.const 2064))
             (if (i32.load8_u (i32.const 2064)) (then unreachable))"
        ),
        3 => format!("(call $write {format_key} (i32.const 1))"),
        4 => "(if (i64.ne (call $epoch) (i64.const 0)) (then unreachable))".to_owned(),
        FAILS_INPUTS => "(if (i32.load8_u (i32.const 2048)) (then unreachable))".to_owned(),
        _ => String::new(),
    };
    let text = format!(
        r#";; manifest: {{"name":"{module}","version":"0.{version}.0","grants":{grants:?},"schedule":{{"interval":"2s"}}}}
(import "aedile:maintenance/run@0.1.0" "input" (func $input (param i32)))
(import "aedile:maintenance/job@0.1.0" "config" (func $config (param i32)))
(import "aedile:maintenance/job@0.1.0" "epoch" (func $epoch (result i64)))
(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
{import}
(memory (export "memory") 4)
(data (i32.const 0) "{tick}")
(data (i32.const 256) "{format}")
(data (i32.const 320) "{KEY_PREFIX}x")
(data (i32.const 384) "{STREAM_PREFIX}x")
;; Writes the value at 512 to a key.
(func $write (param $key i32) (param $key_length i32) (param $length i32)
    (i32.store (i32.const 768) (local.get $key))
    (i32.store (i32.const 772) (local.get $key_length))
    (i32.store (i32.const 776) (i32.const 512))
    (i32.store (i32.const 780) (local.get $length))
    (call $put (i32.const 768) (i32.const 1) (i32.const 2112)))
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (local $key_length i32) (local $job i32) (local $ticks i32) (local $text i64) (local $failed i32)
    (local.set $key_length (i32.const {tick_length}))
    (call $input (i32.const 2048))
    (if (i32.load8_u (i32.const 2048)) (then
        (local.set $text (i64.load (i32.const 2052)))
        (memory.copy (i32.const {tick_length}) (i32.load (i32.const 2052)) (i32.load (i32.const 2056)))
        (local.set $key_length (i32.add (local.get $key_length) (i32.load (i32.const 2056))))
        (local.set $job (i32.sub (i32.load8_u (i32.const {tick_length})) (i32.const 48)))))
    (call $get (i32.const 0) (local.get $key_length) (i32.const 2064))
    (if (i32.load8_u (i32.const 2064)) (then
        (local.set $ticks (i32.load8_u offset=1 (i32.load (i32.const 2068))))))
    (local.set $ticks (i32.add (local.get $ticks) (i32.const 1)))
    (i32.store8 (i32.const 512) (i32.const {version}))
    (i32.store8 (i32.const 513) (local.get $ticks))
    {rights}
    (call $config (i32.const 2080))
    (memory.copy (i32.const 515) (i32.load (i32.const 2080)) (i32.load (i32.const 2084)))
    (call $write (i32.const 0) (local.get $key_length) (i32.add (i32.load (i32.const 2084)) (i32.const 3)))
    ;; A failed call, or an answer other than `applied`, causes a retry.
    (local.set $failed (if (result i32) (i32.load8_u (i32.const 2112))
        (then (i32.const 1))
        (else (i32.load8_u (i32.load (i32.const 2116))))))
    {behaviour}
    (if (i32.or (i32.or (local.get $failed) (i32.eq (local.get $job) (i32.const 4)))
            (i32.and (i32.eq (local.get $job) (i32.const 3)) (i32.lt_u (local.get $ticks) (i32.const {RETRY_TICKS}))))
        (then
            (i32.store8 (i32.const 1024) (i32.const 1))
            (i64.store (i32.const 1048) (local.get $text))
            (return (i32.const 1024))))
    (if (i32.eq (local.get $job) (i32.const 2)) (then
        (i32.store8 (i32.const 1024) (i32.const 1))
        (i32.store8 (i32.const 1032) (i32.const 1))
        (i64.store (i32.const 1040) (local.get $text))
        (return (i32.const 1024))))
    (i64.store (i32.const 1032) (local.get $text))
    (i64.store (i32.const 1040) (i64.const 1))
    (i32.store8 (i32.const 1056)
        (i32.and (i32.eq (local.get $job) (i32.const 5)) (i32.lt_u (local.get $ticks) (i32.const {LONG_TICKS}))))
    (i32.const 1024))"#
    );
    aedile_tests_support::guests::module(name, &text)
}
