//! The jobs' modules, and the service that they call.
//!
//! A tick logs a line for each stage. It ends in `PLUGIN|VERSION|STAGE`, after these fields:
//!
//! | | The tick has | Fields |
//! |---|---|---|
//! | `b` | Begun | Configuration, any input |
//! | `r` | Read its run | Id, trigger, any scheduled time |
//! | `c` | Raised its counter | The new value |
//! | `e` | Ended | The code of its [`End`], the delay that it asks for |

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::json;

/// The versions that do what the service says.
pub(crate) const SOUND: [u8; 2] = [1, 2];
/// The version that traps in every tick but its preflight.
pub(crate) const BROKEN: u8 = 3;
/// The seconds that the slowest reply takes.
pub(crate) const SLOWEST: u8 = 14;
/// The grants that give a job effects.
pub(super) const EFFECTS: [&str; 2] = ["commands.delete-kv", "bucket.delete"];

/// Every version of every kind.
pub(crate) static MODULES: LazyLock<BTreeMap<(Kind, u8), Vec<u8>>> = LazyLock::new(|| {
    let mut modules = BTreeMap::new();
    for effect in EFFECTS.map(Some).into_iter().chain([None]) {
        for reads_run in [false, true] {
            let kind = Kind { effect, reads_run };
            for version in SOUND.into_iter().chain([BROKEN]) {
                modules.insert((kind, version), kind.build(version));
            }
        }
    }
    modules
});

/// What all versions of a job have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    /// A further grant, such as one of [`EFFECTS`].
    pub(crate) effect: Option<&'static str>,
    /// Whether it calls `run.current`.
    pub(crate) reads_run: bool,
}

impl Kind {
    pub(crate) fn grants(self) -> Vec<String> {
        let common = ["state", "run.input", "commands.put-kv", "bucket.get"];
        let grants = common.into_iter().chain(self.effect);
        grants.map(str::to_owned).collect()
    }

    pub(crate) fn build(self, version: u8) -> Vec<u8> {
        let lines = include_str!("probe.wat").lines();
        let lines = lines.filter(|line| self.reads_run || !line.ends_with(";; run"));
        let text = Vec::from_iter(lines)
            .join("\n")
            .replace("(;version;)", &version.to_string())
            .replace("(;is_broken;)", &u8::from(version == BROKEN).to_string());
        let manifest = json!({
            "name": "job",
            "version": format!("{version}.0.0"),
            "grants": self.grants(),
            "schedule": {"interval": "1h"},
        });
        crate::component::build(&text, &manifest)
    }
}

/// What a tick returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Done = 0,
    More = 1,
    Retry = 2,
    Reject = 3,
    Trap = 4,
    /// It exceeds its memory limit.
    Limit = 5,
    /// It finds no work, and writes nothing.
    Idle = 6,
    AllItemsFailed = 7,
    SomeItemsFailed = 8,
}

impl End {
    pub(super) const ALL: [Self; 9] = [
        Self::Done,
        Self::More,
        Self::Retry,
        Self::Reject,
        Self::Trap,
        Self::Limit,
        Self::Idle,
        Self::AllItemsFailed,
        Self::SomeItemsFailed,
    ];
}

/// How a job's service answers. The job reads it from one of its files.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reply {
    pub(crate) end: End,
    /// The seconds that a retry asks for.
    pub(crate) delay: u8,
    /// The seconds that the call takes.
    pub(crate) length: u8,
}

impl Reply {
    pub(crate) const fn at_once(end: End) -> Self {
        Self::slow(end, 0)
    }

    pub(crate) const fn slow(end: End, length: u8) -> Self {
        Self {
            end,
            delay: 0,
            length,
        }
    }

    /// The key and the contents of the file.
    pub(crate) fn file(self, job: &str) -> (String, Vec<u8>) {
        let contents = vec![self.end as u8, self.delay, self.length];
        (format!("aedile/data/{job}/service"), contents)
    }
}
