//! The mark that a job stores before it does something that must not happen twice.
//!
//! It outlasts a crash, so it tells better than the host's own records whether a run may have taken
//! effect. The built-in jobs `sql` and `http` keep theirs below `aedile/kv/NAME/run-mark/`.

use aedile_state::State;
use serde::Deserialize;

/// The part of a mark that the host reads.
#[derive(Clone, Debug, Deserialize)]
pub struct RunMark {
    run: String,
    phase: String,
    /// Whether the run may have taken effect.
    pub has_effect: bool,
    /// When it was written, in Unix milliseconds by the database clock.
    #[serde(default)]
    pub at: i64,
}

impl RunMark {
    /// The mark of a job's run, if it has one.
    pub fn find(state: &State, plugin: &str, run_id: &str) -> Option<Self> {
        let prefix = format!("aedile/kv/{plugin}/run-mark/");
        let values = state.kv_scan(&prefix, None).map(|(_, value)| value);
        let mut marks = values.flat_map(serde_json::from_slice::<Self>);
        marks.find(|mark| mark.run == run_id)
    }

    /// Whether only an operator can continue the run.
    pub fn is_given_up(&self) -> bool {
        self.phase == "given-up"
    }
}

/// Whether a run may have taken effect in a tick that has left no report. Without a mark, it may if
/// its plugin `can_commit`.
pub fn may_have_acted(state: &State, plugin: &str, run_id: Option<&str>, can_commit: bool) -> bool {
    let mark = run_id.and_then(|id| RunMark::find(state, plugin, id));
    mark.map_or(can_commit, |mark| mark.has_effect)
}
