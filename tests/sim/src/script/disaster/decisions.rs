//! An operator's decisions, and the rules R1 and R2: they never go back, and a request that may have
//! ended waits for an operator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use aedile_control as control;
use aedile_ops::runs::{self, RequestedRun, RunQueue, RunState};
use aedile_ops::{Author, Change, Deploy, Edit};
use aedile_state::Command;
use aedile_tests_support::guests::modules::Module;

use super::Scenario;

const PLUGIN: &str = "job";
const TOKENS: &str = "auth/token/";
const WAIT: Duration = Duration::from_secs(60);

static MODULE: LazyLock<Module> = LazyLock::new(|| Module::noter(PLUGIN, "1.0.0", "key", "value"));

fn author() -> Author {
    Author::new("operator", "")
}

/// What an operator sees of the decisions in a database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decisions {
    /// The plugin's latest revision, and whether it is enabled.
    plugin: Option<(u64, bool)>,
    tokens: BTreeSet<String>,
    /// The unfinished requests, and whether each is suspended.
    requests: BTreeMap<String, bool>,
}

impl Scenario {
    fn requests(&mut self) -> Vec<RequestedRun> {
        let listed = self.command(async |cluster| runs::list(&cluster, None, usize::MAX).await);
        listed.expect("a list")
    }

    pub(super) fn decisions(&mut self) -> Decisions {
        self.picomq.forget_state();
        let state = self.picomq.state();
        let latest =
            control::latest(&state, PLUGIN).map(|revision| revision.expect("a readable revision"));
        let unfinished = self
            .requests()
            .into_iter()
            .filter(|request| !request.state.is_final());
        Decisions {
            plugin: latest.map(|revision| (revision.number, revision.record.spec.enabled)),
            tokens: state
                .kv_scan(TOKENS, None)
                .map(|(key, _)| key.to_owned())
                .collect(),
            requests: unfinished
                .map(|request| (request.id, request.suspended))
                .collect(),
        }
    }

    fn apply(&mut self, change: Change) {
        let applied = self.command(async move |cluster| cluster.apply(change, &author()).await);
        applied.expect("a change");
    }

    fn request(&mut self) -> String {
        let request = async |cluster| {
            runs::follow_request(
                &cluster,
                runs::RunTarget::New {
                    plugin: PLUGIN,
                    input: None,
                    author: &author(),
                    force: false,
                },
                Duration::ZERO,
                &|_| {},
            )
            .await
        };
        self.command(request).expect("a request").request.id
    }

    fn cancel(&mut self, id: String) {
        let cancelled =
            self.command(async move |cluster| runs::cancel(&cluster, &id, &author()).await);
        assert_eq!(
            cancelled.expect("a cancellation").state,
            RunState::Cancelled
        );
    }

    /// Makes a random decision.
    pub(super) fn decide(&mut self) {
        let Decisions {
            plugin,
            tokens,
            mut requests,
        } = self.decisions();
        let edit = |edit| Change::Edit(PLUGIN.to_owned(), edit);
        match (plugin, self.random.below(6)) {
            (None, _) => {
                let mut deploy = Deploy::new(MODULE.bytes.to_vec(), "a test");
                deploy.grants.names.clone_from(&MODULE.grants);
                deploy.settings.on_demand = Some(true);
                self.apply(Change::Deploy(deploy));
            }
            (_, 0) => {
                let key = format!("{TOKENS}{}", self.random.draw());
                let revoke = tokens.into_iter().map(|key| Command::DeleteKv { key });
                self.picomq.propose(revoke.chain([Command::PutKv {
                    key,
                    value: vec![1],
                }]));
            }
            (Some((_, false)), _) => self.apply(edit(Edit::Enable)),
            (_, 1) => self.apply(edit(Edit::Disable)),
            (_, 2) if !requests.is_empty() => {
                self.cancel(requests.pop_last().expect("a request").0)
            }
            _ => drop(self.request()),
        }
    }

    /// Checks a restore of a database that had these decisions, and was current.
    pub(super) fn assert_decisions_stand(&mut self, before: &Decisions) {
        assert_eq!(&self.decisions(), before, "R1: a decision has changed");
    }

    /// Checks a restore whose newest known state is the last backup.
    pub(super) fn assert_decisions_of_backup(&mut self) {
        let (now, archived) = (self.decisions(), self.archived_decisions.clone());
        assert_eq!(
            (now.plugin, &now.tokens),
            (archived.plugin, &archived.tokens),
            "R1: not the backup's decisions"
        );
        let is_kept = archived
            .requests
            .keys()
            .all(|id| now.requests.contains_key(id));
        assert!(
            is_kept && now.requests.values().all(|&is_suspended| is_suspended),
            "R2: {archived:?} became {now:?}"
        );
        if !now.requests.is_empty() {
            self.fired("a request was suspended");
        }
    }

    fn assert_succeeds(&mut self, id: String) {
        let ended = self.command(async move |cluster| {
            runs::follow_request(&cluster, runs::RunTarget::Existing(&id), WAIT, &|_| {}).await
        });
        let request = ended.expect("a run").request;
        assert_eq!(request.state, RunState::Succeeded, "R2: {request:?}");
    }

    /// Requests a run for the next node to serve, if the plugin is enabled.
    pub(super) fn request_if_enabled(&mut self) -> Option<String> {
        matches!(self.decisions().plugin, Some((_, true))).then(|| self.request())
    }

    /// Checks that a running node serves a request, but none of those that were suspended `before`
    /// until the operator resumes it.
    pub(super) fn assert_served(&mut self, request: String, before: &Decisions) {
        self.assert_succeeds(request);
        let mut suspended = before.requests.clone();
        suspended.retain(|_, is_suspended| *is_suspended);
        assert_eq!(
            self.decisions().requests,
            suspended,
            "R2: a suspended request ran"
        );
        if let Some((id, _)) = suspended.pop_first() {
            let resumed = id.clone();
            let resume = async move |cluster: aedile_ops::Cluster| {
                let log = cluster.open_log().await?;
                let result = RunQueue::new(&log).resume(&resumed).await;
                log.close().await;
                result
            };
            self.command(resume).expect("a suspended run");
            self.assert_succeeds(id);
            self.fired("a suspended request was resumed");
        }
    }
}
