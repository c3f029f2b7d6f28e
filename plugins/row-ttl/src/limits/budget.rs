//! The stored account of a limit: what a run may delete, and how much of that it has used.
//!
//! A batch's rows are stored as spent before its transaction starts. A crash can therefore waste a
//! part of the allowance, but never add to it. The account is apart from the cursor, which a new
//! index or an error discards. It is void after a restore or a loss of commits, which can bring back
//! an allowance or an approval that has been used.

use std::time::Duration;

use aedile_plugin::approval::{self, Epoch};
use aedile_plugin::{Answer, Failure, Host, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::limits::limit;
use crate::limits::limit::{Approval, UNLIMITED};
use crate::progress::keys;
use crate::{DRY_RUN, Keys};

const KEY: &str = "budget";
/// The key in which an operator approves a number of rows.
const APPROVAL_KEY: &str = "allow";
/// How many refusals an approval can refer to.
const REFUSALS: usize = 12;
/// After this many writes in a tick, each covers twice as many batches, which bounds the log's growth.
const WRITES_PER_DOUBLING: u32 = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Account {
    epoch: Epoch,
    /// Identifies the keys of the configuration that select and limit rows.
    config: u64,
    /// The latest runs that found too many rows, oldest first.
    refusals: Vec<Refusal>,
    claim: Option<Claim>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Refusal {
    began: TimestampMs,
    found: u64,
}

/// One run's share of the account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    run: String,
    began: TimestampMs,
    approval: Option<Approval>,
    /// The rows that it may still delete. `None` until it has passed the limit.
    left: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Budget {
    /// The value of the key.
    stored: Option<Account>,
    epoch: Epoch,
    config: u64,
    refusals: Vec<Refusal>,
    claim: Claim,
    /// The part of `claim.left` that is stored as spent.
    reserved: u64,
    writes: u32,
}

impl Budget {
    /// The stored budget of a run, or else a new one for a run that began at this time.
    pub(crate) fn load(host: &impl Host, run: &str, config: u64, began: TimestampMs) -> Self {
        let stored = host.get_json::<Account>(KEY).ok().flatten();
        let epoch = Epoch::current(host);
        let is_valid = |account: &Account| account.config == config && account.epoch == epoch;
        let Account {
            refusals, claim, ..
        } = stored.clone().filter(is_valid).unwrap_or_default();
        let new = || Claim {
            run: run.to_owned(),
            began,
            approval: None,
            left: None,
        };
        Self {
            stored,
            epoch,
            config,
            refusals,
            claim: claim.filter(|claim| claim.run == run).unwrap_or_else(new),
            reserved: 0,
            writes: 0,
        }
    }

    /// The approval that the next run of this selection would take.
    pub(crate) fn pending_approval(
        &self,
        host: &impl Host,
        selection: &Keys,
    ) -> Result<Option<Approval>, String> {
        match approval::pending(host, selection) {
            Some(approval::Answer::Approved(hold)) => Ok(Some(Approval::UpTo(hold.limit()))),
            _ => self.allowed_rows(host),
        }
    }

    /// The approval in the key that an operator can set.
    fn allowed_rows(&self, host: &impl Host) -> Result<Option<Approval>, String> {
        let Some(value) = host.kv_get(&keys::own(host, APPROVAL_KEY)) else {
            return Ok(None);
        };
        match str::from_utf8(&value).ok().and_then(limit::rows) {
            Some(rows) => Ok(Some(self.approval_of(rows))),
            None => Err(format!(
                "the key `{APPROVAL_KEY}` must be a whole number of rows, so nothing was deleted; \
                 set it again, or run `aedile plugin keys delete {} {APPROVAL_KEY}`",
                host.plugin()
            )),
        }
    }

    /// What an approval of this many rows is worth after all that may have happened since it was given.
    fn approval_of(&self, rows: u64) -> Approval {
        match (&self.stored, self.has_epoch_changed()) {
            (Some(_), true) => Approval::Void,
            (None, true) => Approval::Exactly(rows),
            (Some(account), false) if account.config != self.config => Approval::Exactly(rows),
            (_, false) => Approval::UpTo(rows),
        }
    }

    /// Whether a restore or a loss of commits may have followed the job's last run.
    pub(crate) fn has_epoch_changed(&self) -> bool {
        let known = self.stored.as_ref().map(|account| &account.epoch);
        *known.unwrap_or(&Epoch::default()) != self.epoch
    }

    /// Takes the operator's approvals, unless the run has passed its limits.
    ///
    /// The approval of a hold also takes the held run's time. Otherwise it would never suffice where
    /// many rows expire every second.
    pub(crate) fn take_approval(
        &mut self,
        host: &mut impl Host,
        selection: &Keys,
    ) -> Result<(), Failure> {
        if self.claim.left.is_some() {
            return Ok(());
        }
        let earlier = self.claim.approval;
        if earlier.is_none() {
            self.take_allowed_rows(host)?;
        }
        match approval::take(host, selection)? {
            Some(approval::Answer::Approved(hold)) => {
                self.claim.approval = Some(Approval::UpTo(hold.limit()));
                self.claim.began = hold.since;
            }
            Some(approval::Answer::Void) => {
                self.claim.approval = self.claim.approval.or(Some(Approval::Void));
            }
            None if self.claim.approval == earlier => return Ok(()),
            None => {}
        }
        self.save(host)
    }

    /// A number of rows stands for the earlier run that has found exactly as many.
    fn take_allowed_rows(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        let Some(approval) = self.allowed_rows(host).map_err(Failure::Reject)? else {
            return Ok(());
        };
        // In this order, a crash loses the approval rather than let it serve two runs.
        let key = keys::own(host, APPROVAL_KEY);
        if !matches!(
            host.delete_kv(&[key])?[..],
            [Answer::Applied | Answer::Redundant]
        ) {
            let reason = format!("the key `{APPROVAL_KEY}` could not be deleted");
            return Err(Failure::retry(Duration::ZERO, reason));
        }
        self.claim.approval = Some(approval);
        let is_answered = |refusal: &&Refusal| approval == Approval::UpTo(refusal.found);
        if let Some(refusal) = self.refusals.iter().find(is_answered) {
            self.claim.began = refusal.began;
        }
        Ok(())
    }

    pub(crate) fn began(&self) -> TimestampMs {
        self.claim.began
    }

    pub(crate) fn approval(&self) -> Option<Approval> {
        self.claim.approval
    }

    /// The rows that the run may still delete, once it has passed the limit.
    pub(crate) fn left(&self) -> Option<u64> {
        self.claim.left
    }

    /// Lets the run delete this many rows. The first reservation stores it.
    pub(crate) fn grant(&mut self, rows: u64) {
        self.claim.left = Some(rows);
        self.refusals.clear();
    }

    /// Records that the run has found too many rows, and ends its claim.
    pub(crate) fn refuse(&mut self, host: &mut impl Host, found: u64) -> Result<(), Failure> {
        let began = self.claim.began;
        // Of two runs that found the same number, the later one's time serves for both.
        self.refusals.retain(|refusal| refusal.found != found);
        self.refusals.push(Refusal { began, found });
        let outdated = self.refusals.len().saturating_sub(REFUSALS);
        self.refusals.drain(..outdated);
        self.store(host, None)
    }

    /// Stores at least this many rows as spent, as far as any are left. Returns the most that the
    /// next transaction may delete, if anything limits that.
    pub(crate) fn reserve(
        &mut self,
        host: &mut impl Host,
        rows: u64,
    ) -> Result<Option<u64>, Failure> {
        let left = self.claim.left.unwrap_or_default();
        if left == UNLIMITED {
            // A crash must not send a run that has used its approval back to counting.
            self.save(host)?;
            return Ok(None);
        }
        if self.reserved < rows.min(left) {
            let batches = 2_u64.saturating_pow(self.writes / WRITES_PER_DOUBLING);
            self.reserved = rows.saturating_mul(batches).min(left);
            self.writes += 1;
            self.save(host)?;
        }
        Ok(Some(self.reserved))
    }

    /// Notes that reserved rows were deleted, or may have been.
    pub(crate) fn spend(&mut self, rows: u64) {
        self.reserved = self.reserved.saturating_sub(rows);
        if let Some(left) = self.claim.left.as_mut().filter(|left| **left != UNLIMITED) {
            *left = left.saturating_sub(rows);
        }
    }

    /// Ends a tick, and gives back what it has reserved but not spent.
    pub(crate) fn settle(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        if self.claim.left.is_none() {
            return Ok(());
        }
        self.reserved = 0;
        self.save(host)
    }

    /// Ends a run that the limit has not refused. Its claim stays, in case another leader repeats
    /// its last tick, but `plugin test` uses one id for all its runs.
    pub(crate) fn close(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        if self.claim.left.is_some() && self.claim.run != DRY_RUN {
            return self.settle(host);
        }
        // Even an empty account tells the next run whether the epoch or the configuration has changed.
        self.refusals.clear();
        self.store(host, None)
    }

    fn save(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        let claim = Claim {
            left: self.claim.left.map(|left| left - self.reserved),
            ..self.claim.clone()
        };
        self.store(host, Some(claim))
    }

    fn store(&mut self, host: &mut impl Host, claim: Option<Claim>) -> Result<(), Failure> {
        let account = Account {
            epoch: self.epoch.clone(),
            config: self.config,
            refusals: self.refusals.clone(),
            claim,
        };
        // An unacknowledged write may have been applied, so only an acknowledged one is remembered.
        if self.stored.take().as_ref() != Some(&account) {
            host.set_json(KEY, &account)?;
        }
        self.stored = Some(account);
        Ok(())
    }
}

/// Ends the approvals and refusals of a job that has no limit, so that none awaits a later one.
pub(crate) fn discard(host: &mut impl Host, selection: &Keys) -> Result<(), Failure> {
    for key in [APPROVAL_KEY, KEY] {
        keys::discard_if_present(host, key);
    }
    if approval::take(host, selection)?.is_none() {
        approval::release(host);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use aedile_plugin::testing::Host;
    use aedile_plugin::{Commands as _, Put};

    use super::*;

    const CONFIG: u64 = 7;

    /// Starts a tick, which sees only what earlier ones have stored.
    fn tick(host: &mut Host, run: &str, now: TimestampMs) -> Budget {
        host.pin();
        let mut budget = Budget::load(host, run, CONFIG, now);
        budget.take_approval(host, &Keys::new()).unwrap();
        budget
    }

    fn approve(host: &mut Host, text: &str) {
        let key = keys::own(host, APPROVAL_KEY);
        let value = text.into();
        host.put_kv(&[Put { key, value }]).unwrap();
    }

    #[test]
    fn crashes_at_any_point_never_add_to_the_allowance() {
        const ALLOWED: u64 = 500;
        for batches_per_tick in 1..100 {
            let (mut host, mut deleted) = (Host::new("row-ttl.t"), 0);
            for _ in 0..ALLOWED {
                let mut budget = tick(&mut host, "run", 0);
                if budget.left().is_none() {
                    budget.grant(ALLOWED);
                }
                for _ in 0..batches_per_tick {
                    let rows = budget.reserve(&mut host, 3).unwrap().unwrap().min(3);
                    budget.spend(rows);
                    deleted += rows;
                }
            }
            assert!((ALLOWED * 9 / 10..=ALLOWED).contains(&deleted), "{deleted}");
        }
    }

    #[test]
    fn a_tick_gives_back_what_it_has_not_spent() {
        let mut host = Host::new("row-ttl.t");
        let mut budget = tick(&mut host, "run", 0);
        budget.grant(100);
        budget.reserve(&mut host, 40).unwrap();
        budget.spend(10);
        assert_eq!(tick(&mut host, "run", 0).left(), Some(60));
        budget.settle(&mut host).unwrap();
        assert_eq!(tick(&mut host, "run", 0).left(), Some(90));
        assert_eq!(tick(&mut host, "next", 0).left(), None);
        assert_eq!(Budget::load(&host, "run", CONFIG + 1, 0).left(), None);
    }

    #[test]
    fn an_approval_serves_one_run_at_the_time_of_its_refusal() {
        let mut host = Host::new("row-ttl.t");
        for (now, found) in [(1000, 264), (2000, 270)] {
            tick(&mut host, "over", now)
                .refuse(&mut host, found)
                .unwrap();
        }
        for (run, text, rows, began) in [("a", "264\n", 264, 1000), ("b", "1,000", 1000, 3000)] {
            approve(&mut host, text);
            for _ in 0..2 {
                let budget = tick(&mut host, run, 3000);
                assert_eq!(
                    (budget.approval(), budget.began()),
                    (Some(Approval::UpTo(rows)), began)
                );
            }
            assert_eq!(tick(&mut host, "next", 3000).approval(), None);
        }
    }

    const REWINDS: [&str; 2] = ["aedile/backup/lineage", "aedile/lost-commits/1-node"];

    #[test]
    fn a_restore_or_a_loss_of_commits_voids_the_allowance_and_the_approval() {
        for marker in REWINDS {
            let mut host = Host::new("row-ttl.t");
            let mut budget = tick(&mut host, "run", 0);
            budget.grant(100);
            budget.settle(&mut host).unwrap();
            approve(&mut host, "70");
            host.state.put(marker, b"1");
            let budget = tick(&mut host, "run", 0);
            assert_eq!(
                (budget.left(), budget.approval()),
                (None, Some(Approval::Void))
            );
            approve(&mut host, "70");
            let approval = tick(&mut host, "next", 0).approval();
            assert_eq!(approval, Some(Approval::UpTo(70)));
        }
    }

    #[test]
    fn an_approval_of_unknown_age_must_be_exact_until_a_run_has_ended() {
        for marker in REWINDS {
            let mut host = Host::new("row-ttl.t");
            host.state.put(marker, b"1");
            for (run, expected) in [("a", Approval::Exactly(70)), ("b", Approval::UpTo(70))] {
                approve(&mut host, "70");
                let mut budget = tick(&mut host, run, 0);
                assert_eq!(budget.approval(), Some(expected));
                budget.close(&mut host).unwrap();
            }
        }
    }
}
