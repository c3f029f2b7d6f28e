//! The operator's commands.

use super::super::checks::OWN_NODES;
use super::{Kind, Schedule, Script, TROUBLED};
use crate::effects::Fate;
use crate::jobs::secs;
use crate::script::Process;

impl Script<'_> {
    fn pick_job(&mut self) -> (usize, String) {
        let index = self.cluster.scenario.random.below(self.jobs.len() as u64) as usize;
        (index, self.jobs[index].name.clone())
    }

    pub(super) fn deploy(&mut self, index: usize) {
        self.cluster.aedile(0, &self.jobs[index].deploy_line());
        let now = self.now();
        self.jobs[index].enabled.push(now..i64::MAX);
    }

    /// Changes a limit, or takes that back.
    pub(super) fn change(&mut self) {
        let (index, name) = self.pick_job();
        let cpu = 5001 + self.cluster.scenario.random.below(1000);
        self.cluster
            .aedile(0, &format!("plugin set {name} --limit cpu={cpu}ms"));
        if self.cluster.chance(400) {
            self.cluster.pause(secs(5));
            self.cluster
                .aedile(0, &format!("plugin rollback {name} --force --yes"));
        }
        let job = &self.jobs[index];
        if job.schedule == Schedule::Interval && job.kind != Kind::IdempotentPost {
            self.cluster
                .fired("R2: a change followed a run on an interval");
        }
    }

    /// Stops a job with one command, and starts it again with `resume`.
    fn interrupt(&mut self, index: usize, command: &str, resume: impl FnOnce(&mut Self)) {
        let (name, before) = (self.jobs[index].name.clone(), self.now());
        self.cluster.aedile(0, &format!("plugin {command} {name}"));
        let stopped = self.now();
        self.cluster.pause(secs(45));
        let job = &mut self.jobs[index];
        job.enabled.last_mut().expect("a deploy").end = before;
        let resumed = self.now();
        self.jobs[index].disabled.push(stopped..resumed);
        resume(self);
    }

    pub(super) fn pause_job(&mut self) {
        let (index, name) = self.pick_job();
        self.interrupt(index, "disable", |script| {
            script.cluster.aedile(0, &format!("plugin enable {name}"));
            let now = script.now();
            script.jobs[index].enabled.push(now..i64::MAX);
        });
    }

    pub(super) fn remove_and_deploy(&mut self) {
        let (index, _) = self.pick_job();
        self.interrupt(index, "remove", |script| {
            // A removal gives up the times that are still due.
            script.jobs[index].enabled.clear();
            script.deploy(index);
        });
    }

    /// R5: requests a new run, and perhaps insists.
    pub(super) fn request(&mut self) {
        let (index, name) = self.pick_job();
        let line = format!("plugin run {name} --json");
        let (mut code, mut output) = self.cluster.attempt(&line);
        if code != 0 {
            let is_explained = output.contains("runs retry") && output.contains("--force");
            assert!(
                code == 2 && is_explained,
                "R5: `{line}` exits {code}: {output}"
            );
            assert_ne!(self.jobs[index].kind, Kind::IdempotentPost, "R5: {output}");
            self.cluster.fired("R5: a new run was refused");
            if self.cluster.chance(600) {
                return;
            }
            (code, output) = self.cluster.attempt(&format!("{line} --force"));
            assert_eq!(code, 0, "R5: --force was refused: {output}");
            self.cluster.fired("R5: a new run was forced");
        }
        let id = output
            .split('"')
            .find(|word| word.starts_with(&format!("{name}-")));
        self.jobs[index]
            .requests
            .push(id.expect("a request").to_owned());
    }

    /// Retries a job's last failed run. About a statement, the operator tells the truth or nothing.
    pub(super) fn retry(&mut self) {
        let (index, name) = self.pick_job();
        let history = self.cluster.history(&name);
        let failed = history.iter().rfind(|entry| entry.outcome == "failed");
        let Some(run_id) = failed.and_then(|entry| entry.detail["run_id"].as_str()) else {
            return;
        };
        let (_, output) = self
            .cluster
            .attempt(&format!("runs retry {run_id} --wait 60s"));
        self.jobs[index].retries.push(run_id.to_owned());
        let Some(step) = statement_in_doubt(&output) else {
            return;
        };
        let is_done = self.effects(|effects| {
            (effects.all.iter()).any(|effect| effect.run_id == run_id && effect.step == step)
        });
        let (flag, event) = if is_done {
            ("--done", "R1: a statement was declared done")
        } else {
            ("--not-done", "R1: a statement was declared not done")
        };
        self.cluster
            .attempt(&format!("runs retry {run_id} {flag} --wait 60s"));
        self.cluster.fired(event);
    }

    /// Stops the nodes for a while, during which single passes run.
    pub(super) fn run_passes(&mut self) {
        self.cluster.terminate(OWN_NODES);
        for _ in 0..self.cluster.scenario.random.below(4) {
            self.cluster.pause(secs(40));
            let (index, name) = self.pick_job();
            let is_named = self.cluster.chance(300);
            let only = if is_named {
                format!("--only {name}")
            } else {
                String::new()
            };
            let (began, known) = (self.now(), self.effects(|effects| effects.all.len()));
            let pass = self.start_pass(&only);
            self.await_pass(&pass);
            let ended = self.now();
            if is_named {
                self.jobs[index].passes.push(began..ended);
            }
            if self.effects(|effects| effects.all.len() > known) {
                self.cluster.fired(if is_named {
                    "R2: a pass ran a named job"
                } else {
                    "R2: a pass ran a due job"
                });
            }
        }
        self.cluster.pause(secs(90));
        self.cluster.start();
    }

    /// R5: a pass that names a job crashes during a call or loses the reply, and is started again.
    pub(super) fn repeat_failed_pass(&mut self) {
        let (index, name) = self.pick_job();
        if self.jobs[index].kind == Kind::IdempotentPost {
            return;
        }
        self.cluster.terminate(OWN_NODES);
        let (crashes, only) = (self.cluster.chance(500), format!("--only {name}"));
        let fate = if crashes {
            Fate::IsSlow
        } else {
            Fate::LosesReply
        };
        self.effects(|effects| effects.fates = vec![(1, fate)]);
        let began = self.now();
        let first = self.start_pass(&only);
        let call = self.await_call();
        if crashes && call.is_some() {
            self.cluster.sim().crash(0);
        } else {
            self.await_pass(&first);
        }
        self.effects(|effects| effects.fates = TROUBLED.into());

        let known = self.cluster.history(&name).len();
        let second = self.start_pass(&only);
        self.await_pass(&second);
        let ended = self.now();
        self.jobs[index].passes.push(began..ended);
        if let Some(call) = call {
            for entry in &self.cluster.history(&name)[known..] {
                let is_new =
                    entry.detail["trigger"] == "pass" && entry.detail["run_id"] != call.run_id;
                assert!(!is_new, "R5: {entry:?} may repeat {call:?}");
            }
            self.cluster.fired(if crashes {
                "R5: a pass after a crashed one started no run"
            } else {
                "R5: a pass after a lost reply started no run"
            });
        }
        self.cluster.start();
    }

    fn start_pass(&mut self, flags: &str) -> Process {
        let line = format!("run --node pass --ttl 3s --until-idle {flags}");
        self.cluster.spawn(0, &line)
    }

    fn await_pass(&mut self, pass: &Process) {
        let limit = self.now() + 600_000;
        while pass.code().is_none() {
            self.cluster.advance(secs(1));
            assert!(self.now() < limit, "a pass does not end");
        }
    }
}

/// The number of the statement that an error asks the operator to declare done or not done.
fn statement_in_doubt(output: &str) -> Option<u32> {
    let (before, _) = output.split_once("--not-done")?;
    let (_, rest) = before.rsplit_once("statement ")?;
    rest.split(|letter: char| !letter.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}
