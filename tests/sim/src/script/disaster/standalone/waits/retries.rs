//! W4 and W5: a run's outcome is unknown, and a retry settles it.

use std::time::Duration;

use super::super::checks::PROMPTLY;
use super::{NEVER, Script, Trouble, config, deploy_line};
use crate::application::Outage;
use crate::jobs::secs;

/// How long the transaction takes whose commit gets no reply.
const SECONDS: u64 = 3;

const ALL_ATTEMPTS: Duration = secs(300);

const HANDOVERS: [Trouble; 4] = [
    Trouble::Nothing,
    Trouble::StepDown,
    Trouble::Crash,
    Trouble::Restart,
];

impl Script<'_> {
    /// The id of a job's only run, once that has claimed its key.
    fn await_claim(&mut self, job: &str) -> String {
        let find = |script: &mut Self| {
            let claims = script.application(|application| application.claims.clone());
            claims.into_iter().find(|claim| claim.job == job)
        };
        self.await_that("a run has not begun", PROMPTLY, |script| {
            find(script).is_some()
        });
        find(self).expect("a claim").run_id
    }

    /// Deploys a job that runs once, and returns its name and the id of its request, if any.
    fn run_once(&mut self, seconds: u64, attempts: Option<u64>) -> (String, Option<String>) {
        if self.cluster.chance(600) {
            let mut flags = self.cron_in(5).flag;
            flags.extend(attempts.map(|attempts| format!(" --attempts {attempts}")));
            return (self.deploy(seconds, &flags), None);
        }
        let job = self.deploy(seconds, &format!("{NEVER} --wait"));
        let request = self.cluster.json(&format!("plugin run {job}"));
        let id = request["request"]["id"]
            .as_str()
            .expect("a request")
            .to_owned();
        (job, Some(id))
    }

    fn assert_retry_refused(&mut self, run: &str) {
        let (since, operator) = (self.cluster.now(), self.cluster.sim().operator());
        let (code, output) = self.cluster.attempt(&format!("runs retry {run}"));
        assert_ne!(code, 0, "W4: a retry of {run} was accepted: {output}");
        let violation = "W4: a refused retry has written";
        self.cluster
            .assert_never(violation, operator..operator + 1, since, |act| {
                act.is_change()
            });
    }

    /// Retries a run once or twice, and checks that it is then applied once, under its id.
    fn settle(&mut self, rule: &str, job: &str, name: &str, run_id: &str) {
        if self.cluster.chance(500) {
            self.cluster.aedile(0, &format!("runs retry {name}"));
            self.trouble(&HANDOVERS);
            // A crash can use up its only attempt.
            self.cluster.attempt(&format!("runs retry {name} --wait"));
        }
        self.cluster.aedile(0, &format!("runs retry {name} --wait"));
        self.cluster.advance(secs(5));
        let charged: Vec<_> = self
            .charges(job)
            .into_iter()
            .map(|charge| charge.run_id)
            .collect();
        assert_eq!(charged, [run_id], "{rule}: the runs that {job} has applied");
        let status = self.warnings();
        assert!(
            !status.contains("runs retry"),
            "{rule}: a settled run is still named: {status}"
        );
    }

    /// The application's server goes down during a commit, and stays down for all attempts.
    pub(super) fn lose_reply_to_commit(&mut self) {
        let outage = self
            .cluster
            .pick(&[Outage::BeforeCommit, Outage::BeforeReply]);
        self.application(|application| application.next_outage = Some(outage));
        let attempts = self.seconds(1, 3);
        let (job, request) = self.run_once(SECONDS, Some(attempts));
        let run_id = self.await_claim(&job);
        self.assert_retry_refused(&run_id);
        self.assert_retry_refused("unknown");

        self.await_that("W4: no attempt has failed", PROMPTLY, |script| {
            !script.cluster.history(&job).is_empty()
        });
        self.cluster.advance(secs(3));
        self.trouble(&[Trouble::Nothing, Trouble::StepDown, Trouble::Crash]);
        let is_abandoned =
            self.cluster.chance(300) && self.abandon(&job, &run_id, request.as_deref());
        if is_abandoned {
            let status = self.warnings();
            let name = request.as_ref().unwrap_or(&run_id);
            assert!(
                status.contains(name),
                "W4: an abandoned run is not named: {status}"
            );
            self.cluster
                .fired("W4: the doubt outlasted a cancel or a new schedule");
        } else if self.cluster.chance(400) {
            if outage == Outage::BeforeCommit {
                return self.finish_without_key(&job, &run_id);
            }
            self.drop_key(&job, request.as_deref());
        } else {
            self.await_failure(&job, request.as_deref());
            self.trouble(&HANDOVERS);
            self.assert_doubt(&job, &run_id);
            if self.cluster.chance(300) {
                self.remove_and_deploy_again(&job, &run_id);
            } else if self.cluster.chance(300) {
                self.set_interval(&job);
            }
        }

        self.application(|application| application.is_down = false);
        self.settle("W4", &job, &run_id, &run_id);
        if self.cluster.chance(300) {
            self.set_interval(&job);
            assert_eq!(self.charges(&job).len(), 1, "W4: a change has run {job}");
        }
        self.cluster.fired(match outage {
            Outage::BeforeCommit => "W4: a retry applied a run",
            Outage::BeforeReply => "W4: a retry found a run applied",
        });
        if request.is_some() {
            self.cluster.fired("W4: a request was retried");
        } else if attempts > 1 {
            self.cluster
                .fired("W4: the doubt outlasted another failure");
        }
    }

    /// Gives the job an interval, which counts from its only run.
    fn set_interval(&mut self, job: &str) {
        self.cluster
            .aedile(0, &format!("plugin set {job} --every 24h"));
        self.cluster.advance(PROMPTLY);
    }

    fn set_mode(&mut self, job: &str, mode: &str) {
        let (instance, config) = (job.trim_start_matches("sql."), config(SECONDS, mode));
        let line =
            format!("plugin deploy sql --instance {instance} --force --plugin-config '{config}'");
        self.cluster.aedile(0, &line);
        self.cluster.advance(PROMPTLY);
    }

    /// All nodes crash before the reply to a job's first commit, and the job then drops its key or
    /// has its request cancelled.
    pub(super) fn crash_after_commit(&mut self) {
        self.application(|application| application.stalls_next_commit = true);
        let attempts = self.cluster.pick(&[None, Some(1), Some(3)]);
        let (job, request) = self.run_once(SECONDS, attempts);
        let run_id = self.await_claim(&job);
        self.await_that("a run has not committed", PROMPTLY, |script| {
            !script.charges(&job).is_empty()
        });
        self.cluster.crash();
        if let Some(request) = request.filter(|_| self.cluster.chance(500)) {
            return self.cancel_crashed_request(&job, &request, &run_id);
        }
        let mode = self.cluster.pick(&["autocommit", "repeat"]);
        self.set_mode(&job, mode);
        self.cluster.start();
        self.await_entry("W4", &job, &["reject", "failed"], ALL_ATTEMPTS);
        self.cluster.advance(secs(5));
        self.cluster
            .aedile(6, &format!("runs retry {run_id} --wait"));
        self.set_mode(&job, "transaction");
        self.settle("W4", &job, &run_id, &run_id);
        self.cluster
            .fired("W4: a crashed run was not repeated without its key");
    }

    /// Cancels a request while no node runs, before or after the lease has expired.
    fn cancel_crashed_request(&mut self, job: &str, request: &str, run_id: &str) {
        let downtime = self.seconds(0, 60);
        self.cluster.advance(secs(downtime));
        self.cluster.aedile(0, &format!("runs cancel {request}"));
        self.cluster.start();
        let violation = "W4: a cancelled request that has committed is not named";
        self.await_that(violation, PROMPTLY, |script| {
            script.warnings().contains(request)
        });
        self.settle("W4", job, request, run_id);
        self.cluster
            .fired("W4: a crashed request was cancelled and settled");
    }

    /// A run that has committed nothing is applied in a mode without a key, by itself or by a retry.
    fn finish_without_key(&mut self, job: &str, run_id: &str) {
        self.set_mode(job, "autocommit");
        self.application(|application| {
            application.keyless_charges = Some(0);
            application.is_down = false;
        });
        let last = self.await_entry("W4", job, &["done", "failed"], ALL_ATTEMPTS);
        if last.outcome == "failed" {
            self.cluster
                .aedile(0, &format!("runs retry {run_id} --wait"));
        }
        let charges = self.application(|application| application.keyless_charges.take());
        assert_eq!(charges, Some(1), "W4: the charges of {job} without a key");
        self.cluster
            .fired("W4: an unapplied run went on without a key");
    }

    /// Follows the advice for the run of a removed job.
    fn remove_and_deploy_again(&mut self, job: &str, run_id: &str) {
        self.cluster.aedile(0, &format!("plugin remove {job}"));
        self.assert_retry_refused(run_id);
        let schedule = self.cluster.pick(&["--on-demand", "--every 24h"]);
        let deploy = deploy_line(job, SECONDS, "--force");
        self.cluster.aedile(0, &format!("{deploy} {schedule}"));
        self.cluster.fired("W4: a removed job's run was settled");
    }

    /// Gives the job a mode without a key until its run has failed, while the server is up again.
    fn drop_key(&mut self, job: &str, request: Option<&str>) {
        let mode = self.cluster.pick(&["autocommit", "repeat"]);
        self.set_mode(job, mode);
        self.application(|application| application.is_down = false);
        self.await_failure(job, request);
        if self.entry(job, &["reject"]).is_some() {
            self.cluster
                .fired("W4: a job dropped its key between two attempts");
        }
        self.set_mode(job, "transaction");
    }

    /// Ends a run between its attempts. Returns false if it has ended by itself.
    fn abandon(&mut self, job: &str, run_id: &str, request: Option<&str>) -> bool {
        if self.cluster.chance(500) {
            self.cluster
                .aedile(0, &format!("plugin disable {job} --wait"));
            let warnings = self.warnings();
            assert!(
                warnings.contains("may have committed"),
                "W4: a disable hides a run: {warnings}"
            );
            self.assert_retry_advised(&format!("plugin enable {job}"), run_id);
        }
        if request.is_none() {
            let change = format!("plugin set {job} --limit memory=32MiB --dry-run");
            self.assert_retry_advised(&change, run_id);
        }
        let line = match request {
            Some(id) => format!("runs cancel {id}"),
            None => format!("plugin set {job} --on-demand --wait"),
        };
        let (code, _) = self.cluster.attempt(&line);
        self.cluster.advance(PROMPTLY);
        code == 0
    }

    /// Checks that a command does not advise a new run while this one may have committed.
    fn assert_retry_advised(&mut self, line: &str, run_id: &str) {
        let notes = self.cluster.json(line)["notes"].to_string();
        assert!(
            !notes.contains("plugin run"),
            "W4: `{line}` advises a new run: {notes}"
        );
        if notes.contains(&format!("runs retry {run_id}")) {
            self.cluster.fired("W4: a change advised a retry");
        }
    }

    fn await_failure(&mut self, job: &str, request: Option<&str>) {
        let Some(request) = request else {
            self.await_entry("W4", job, &["failed"], ALL_ATTEMPTS);
            return;
        };
        self.await_that("W4: a request has not failed", ALL_ATTEMPTS, |script| {
            script.cluster.advance(secs(5));
            let list = script
                .cluster
                .json(&format!("runs requested --plugin {job}"));
            let first = &list["requests"][0];
            first["id"] == request && first["state"] == "failed"
        });
    }

    /// Checks that the history and the health name the doubt and the retry.
    fn assert_doubt(&mut self, job: &str, run_id: &str) {
        self.cluster.advance(secs(5));
        let last = self.cluster.history(job).pop().expect("an entry");
        assert_eq!(
            last.detail["may_have_committed"], true,
            "W4: the last entry: {last:?}"
        );
        let health = self.health(job).to_string();
        let is_advised =
            health.contains(&format!("runs retry {run_id}")) && !health.contains("plugin run");
        assert!(is_advised, "W4: the health gives other advice: {health}");
    }

    /// The application shares the metadata's server, whose standby has only the start of a run.
    pub(super) fn lose_success(&mut self) {
        // A backup of the lost rows would make the standby an old dump.
        self.cluster.aedile(0, "plugin disable backup --wait");
        let attempts = self.seconds(1, 2);
        let (job, request) = self.run_once(4, Some(attempts));
        let run_id = self.await_claim(&job);
        self.cluster.advance(secs(1));
        let standby = self.cluster.sim().dump();
        let data = self.application(|application| application.data.clone());
        self.await_entry("W5", &job, &["done"], PROMPTLY);
        self.cluster.advance(secs(2));
        self.cluster.pause(secs(10));

        self.cluster.sim().fail_over_to(&standby);
        self.application(|application| application.data = data);
        self.cluster.advance(secs(60));
        // A scheduled run that has an attempt left goes on by itself.
        if self.charges(&job).is_empty() {
            self.trouble(&HANDOVERS);
            let name = request.as_ref().unwrap_or(&run_id);
            for output in [self.warnings(), self.cluster.attempt("check").1] {
                assert!(
                    output.contains(name),
                    "W5: a warning does not name {name}: {output}"
                );
            }
            self.settle("W5", &job, name, &run_id);
            self.cluster.fired(match request {
                Some(_) => "W5: a lost request was applied by a retry",
                None => "W5: a lost scheduled run was applied by a retry",
            });
        }
        assert_eq!(self.charges(&job).len(), 1, "W5: the charges of {job}");
        self.cluster.aedile(0, "plugin enable backup");
    }
}
