//! The probe whose ticks are timed.
//!
//! It logs `probe:VE|INPUT|CONFIG` when a tick begins and again when it ends. `V` is its version,
//! and `E` is `?` or the digit of an [`End`]. Like the other probes it writes the key `tick/INPUT`,
//! except in a tick that must not change anything.

use std::fmt::Write as _;
use std::time::Duration;

use serde_json::json;

use super::{Conduct, Timing};
use crate::commands::probe::{GRANTS, RETRY_TICKS};
use crate::commands::{Job, Plugin};

/// The versions, which all behave alike.
pub(in crate::commands) const VERSIONS: [u8; 2] = [1, 2];
/// The beginning of each line that the probe logs.
pub(crate) const MARK: &str = "probe:";

const SPELL: Duration = Duration::from_secs(5);
const SPELL_PERIOD: Duration = Duration::from_secs(8);
/// The ticks that [`Job::Long`] needs, and the length of each.
const LONG: (u8, Duration) = (12, Duration::from_millis(300));
const SLOW_TICK: Duration = Duration::from_millis(1200);
/// Longer than a leader waits for a tick when it gives up its lease.
const STALLED_TICK: Duration = Duration::from_secs(20);

/// What a tick returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Done,
    /// `more`, with one item done.
    More,
    /// `more`, with nothing done or changed.
    Idle,
    SomeFailed,
    AllFailed,
    Retry,
    Reject,
    Trap,
}

impl End {
    const ALL: [Self; 8] = [
        Self::Done,
        Self::More,
        Self::Idle,
        Self::SomeFailed,
        Self::AllFailed,
        Self::Retry,
        Self::Reject,
        Self::Trap,
    ];

    pub(super) fn of_digit(digit: char) -> Option<Self> {
        Self::ALL.get(digit.to_digit(10)? as usize).copied()
    }

    /// The items that it reports as done and as failed.
    pub(super) fn items(self) -> (u64, u64) {
        match self {
            Self::Done | Self::More => (1, 0),
            Self::SomeFailed => (1, 1),
            Self::AllFailed => (0, 2),
            Self::Idle | Self::Retry | Self::Reject | Self::Trap => (0, 0),
        }
    }

    /// Whether a scheduled run is complete after it.
    pub(super) fn completes(self) -> bool {
        matches!(self, Self::Done | Self::SomeFailed | Self::AllFailed)
    }

    /// Whether it completes a run with some work done.
    pub(super) fn succeeds(self) -> bool {
        matches!(self, Self::Done | Self::SomeFailed)
    }

    pub(super) fn is_error(self) -> bool {
        matches!(self, Self::Retry | Self::Reject | Self::Trap)
    }
}

/// How the ticks of a run go, before or from its tick number `turn`.
struct Script {
    early: (End, Duration),
    turn: u8,
    late: (End, Duration),
}

fn script(job: Job) -> Script {
    let at_once = |end| (end, Duration::ZERO);
    let always = |tick| (tick, 0, tick);
    let (early, turn, late) = match job {
        Job::Plain | Job::Succeeds => always(at_once(End::Done)),
        Job::Rejects => always(at_once(End::Reject)),
        Job::Retries => (at_once(End::Retry), RETRY_TICKS, at_once(End::Done)),
        Job::NeverSucceeds => always(at_once(End::Retry)),
        Job::Long => ((End::More, LONG.1), LONG.0, at_once(End::Done)),
        Job::Traps => always(at_once(End::Trap)),
        Job::Idles => always(at_once(End::Idle)),
        Job::Slow => always((End::Done, SLOW_TICK)),
        Job::FailsSome => always(at_once(End::SomeFailed)),
        Job::FailsAll => always(at_once(End::AllFailed)),
        Job::FailsLater => (at_once(End::More), 2, at_once(End::AllFailed)),
        Job::Stalls => ((End::Retry, STALLED_TICK), 2, at_once(End::Retry)),
    };
    Script { early, turn, late }
}

/// A conduct as the configuration gives it: the job's letter, in upper case for spells.
pub(super) fn letter(conduct: Conduct) -> char {
    char::from(match conduct {
        Conduct::Always(job) => b'a' + job as u8,
        Conduct::InSpells(job) => b'A' + job as u8,
    })
}

/// The data segments with each job's script, in 16 bytes from address 4096: `turn` at offset 0,
/// `early` at 4 and `late` at 8. A tick is its end, its two item counts and its length in 100 ms.
fn scripts() -> String {
    let tick = |(end, length): (End, Duration)| {
        let (done, failed) = end.items();
        [
            end as u8,
            done as u8,
            failed as u8,
            (length.as_millis() / 100) as u8,
        ]
    };
    let mut segments = String::new();
    for job in Job::ALL {
        let Script { early, turn, late } = script(job);
        // Writing to a string does not fail.
        let _ = write!(
            segments,
            "(data (i32.const {}) \"",
            4096 + 16 * job as usize
        );
        for byte in [[turn, 0, 0, 0], tick(early), tick(late)].as_flattened() {
            let _ = write!(segments, "\\{byte:02x}");
        }
        segments.push_str("\")\n");
    }
    segments
}

pub(in crate::commands) fn build(version: u8) -> Vec<u8> {
    let name = Plugin::Timed.name();
    let key = format!("aedile/kv/{name}/tick/");
    let key_length = key.len();
    let line = format!("{MARK}{version}?|");
    let (line_length, end_digit) = (line.len(), 3072 + MARK.len() + 1);
    let interval = Timing::MANIFEST
        .schedule
        .interval()
        .unwrap_or_default()
        .as_secs();
    let (spell, period) = (SPELL.as_millis(), SPELL_PERIOD.as_millis());
    let scripts = scripts();
    let [more, idle, retry, reject, trap] =
        [End::More, End::Idle, End::Retry, End::Reject, End::Trap]
            .map(|end| format!("(i32.eq (local.get $end) (i32.const {}))", end as u8));
    let retry_code = End::Retry as u8;
    let code = format!(
        r#"(import "host" "memory" (memory 4))
(import "host" "input" (func $input (param i32)))
(import "host" "config" (func $config (param i32)))
(import "host" "epoch" (func $epoch (result i64)))
(import "host" "now" (func $now (result i64)))
(import "host" "log" (func $log (param i32 i32 i32)))
(import "host" "get" (func $get (param i32 i32 i32)))
(import "host" "put" (func $put (param i32 i32 i32)))
(import "host" "timer" (func $timer (param i64) (result i32)))
(import "host" "block" (func $block (param i32)))
(data (i32.const 0) "{key}")
(data (i32.const 3072) "{line}")
{scripts}
;; The job in a configuration that ends with a letter in quotes.
(func $conduct (param $config_end i32) (result i32) (local $letter i32)
    (if (i32.ne (i32.load8_u (i32.sub (local.get $config_end) (i32.const 2))) (i32.const 34))
        (then (return (i32.const 0))))
    (local.set $letter (i32.load8_u (i32.sub (local.get $config_end) (i32.const 3))))
    (if (i32.ge_u (local.get $letter) (i32.const 97))
        (then (return (i32.sub (local.get $letter) (i32.const 97)))))
    (select (i32.sub (local.get $letter) (i32.const 65)) (i32.const 0)
        (i64.lt_u (i64.rem_u (call $now) (i64.const {period})) (i64.const {spell}))))
;; The job in an input: one or two digits, before the three of the command.
(func $job (param $input i32) (param $length i32) (result i32)
    (if (result i32) (i32.eq (local.get $length) (i32.const 4))
        (then (i32.sub (i32.load8_u (local.get $input)) (i32.const 48)))
        (else (i32.sub (i32.load8_u offset=1 (local.get $input)) (i32.const 38)))))
(func (export "validate-config") (param i32 i32) (result i32) (i32.const 1024))
(func (export "tick") (result i32)
    (local $input i32) (local $input_length i32) (local $config i32) (local $config_length i32)
    (local $key_length i32) (local $line_end i32) (local $ticks i32) (local $script i32)
    (local $tick i32) (local $end i32)
    ;; A preflight always succeeds.
    (if (i64.eqz (call $epoch)) (then (return (i32.const 1024))))
    (call $input (i32.const 2048))
    (if (i32.load8_u (i32.const 2048)) (then
        (local.set $input (i32.load (i32.const 2052)))
        (local.set $input_length (i32.load (i32.const 2056)))))
    (call $config (i32.const 2080))
    (local.set $config (i32.load (i32.const 2080)))
    (local.set $config_length (i32.load (i32.const 2084)))

    (local.set $line_end (i32.add (i32.const 3072) (i32.const {line_length})))
    (memory.copy (local.get $line_end) (local.get $input) (local.get $input_length))
    (local.set $line_end (i32.add (local.get $line_end) (local.get $input_length)))
    (i32.store8 (local.get $line_end) (i32.const 124))
    (local.set $line_end (i32.add (local.get $line_end) (i32.const 1)))
    (memory.copy (local.get $line_end) (local.get $config) (local.get $config_length))
    (local.set $line_end (i32.add (local.get $line_end) (local.get $config_length)))
    (call $log (i32.const 1) (i32.const 3072) (i32.sub (local.get $line_end) (i32.const 3072)))

    (memory.copy (i32.const {key_length}) (local.get $input) (local.get $input_length))
    (local.set $key_length (i32.add (i32.const {key_length}) (local.get $input_length)))
    (call $get (i32.const 0) (local.get $key_length) (i32.const 2064))
    (if (i32.load8_u (i32.const 2064)) (then
        (local.set $ticks (i32.load8_u offset=1 (i32.load (i32.const 2068))))))
    (local.set $ticks (i32.add (local.get $ticks) (i32.const 1)))
    (local.set $script (i32.add (i32.const 4096) (i32.mul (i32.const 16)
        (if (result i32) (local.get $input_length)
            (then (call $job (local.get $input) (local.get $input_length)))
            (else (call $conduct (local.get $line_end)))))))
    (local.set $tick (i32.add (local.get $script) (select (i32.const 4) (i32.const 8)
        (i32.or (i32.eqz (local.get $input_length))
            (i32.lt_u (local.get $ticks) (i32.load8_u (local.get $script)))))))
    (local.set $end (i32.load8_u (local.get $tick)))

    (if (i32.eqz {idle}) (then
        (i32.store8 (i32.const 512) (i32.const {version}))
        (i32.store8 (i32.const 513) (local.get $ticks))
        (memory.copy (i32.const 515) (local.get $config) (local.get $config_length))
        (i32.store (i32.const 772) (local.get $key_length))
        (i32.store (i32.const 776) (i32.const 512))
        (i32.store (i32.const 780) (i32.add (local.get $config_length) (i32.const 3)))
        (call $put (i32.const 768) (i32.const 1) (i32.const 2112))
        ;; A failed call, or an answer other than `applied`, causes a retry.
        (if (if (result i32) (i32.load8_u (i32.const 2112))
                (then (i32.const 1))
                (else (i32.load8_u (i32.load (i32.const 2116)))))
            (then (local.set $end (i32.const {retry_code}))))))
    (if (i32.load8_u offset=3 (local.get $tick)) (then
        (call $block (call $timer (i64.mul (i64.load8_u offset=3 (local.get $tick)) (i64.const 100000000))))))

    (i32.store8 (i32.const {end_digit}) (i32.add (local.get $end) (i32.const 48)))
    (call $log (i32.const 1) (i32.const 3072) (i32.sub (local.get $line_end) (i32.const 3072)))
    (if {trap} (then unreachable))
    (if {retry} (then
        (i32.store8 (i32.const 1024) (i32.const 1))
        (i32.store (i32.const 1048) (local.get $input))
        (i32.store (i32.const 1052) (local.get $input_length))
        (return (i32.const 1024))))
    (if {reject} (then
        (i32.store8 (i32.const 1024) (i32.const 1))
        (i32.store8 (i32.const 1032) (i32.const 1))
        (i32.store (i32.const 1040) (local.get $input))
        (i32.store (i32.const 1044) (local.get $input_length))
        (return (i32.const 1024))))
    (i32.store (i32.const 1032) (local.get $input))
    (i32.store (i32.const 1036) (local.get $input_length))
    (i64.store (i32.const 1040) (i64.load8_u offset=1 (local.get $tick)))
    (i64.store (i32.const 1048) (i64.load8_u offset=2 (local.get $tick)))
    (i32.store8 (i32.const 1056) (i32.or {more} {idle}))
    (i32.const 1024))"#
    );
    let manifest = json!({
        "name": name,
        "version": format!("0.{version}.0"),
        "grants": GRANTS,
        "schedule": {"interval": format!("{interval}s")},
    });
    let component = include_str!("component.wat").replace("(;code;)", &code);
    crate::component::build(&component, &manifest)
}
