//! A stop or a step-down lets a call that cannot be repeated finish.

use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::ledger::Ledger;
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::wait::until;
use nix::sys::signal::Signal;

use super::{GRANT, Project};

const FINISHING: &str = "keeping the lease until";

/// The jobs `http.once`, and `http.again`, which is idempotent.
async fn with_hooks(api: &Api) -> Project {
    let origins = format!("http-allow = ['http.*={}']", api.url());
    let project = Project::new(Kind::Sqlite, &origins).await;
    let entry = |(name, is_idempotent)| {
        format!(
            "[[job]]\nname = 'http.{name}'\nidempotent = {is_idempotent}\nschedule.on-demand = true\n\
             config = {{ url = '{}/{name}', method = 'POST', timeout = '60s' }}\n",
            api.url()
        )
    };
    let file = [("once", false), ("again", true)].map(entry).concat();
    project.apply(0, &file, &["--yes"]);
    project
}

/// Waits until the holder has renewed its lease twice, which outlasts every grace period.
async fn await_renewals(project: &Project) {
    let lease = || project.site.command(0, &["lease", "ls"])["leases"][0].take();
    let first = lease();
    let is_renewed = async || {
        let now = lease();
        assert_eq!(now["holder"], first["holder"]);
        (now["expires"].as_i64()? > first["expires"].as_i64()? + 4_000).then_some(())
    };
    until("the lease is renewed", BOUND, is_renewed).await;
}

async fn exit_code(node: &mut Node) -> Option<i32> {
    until("the process ends", BOUND, async || node.ended())
        .await
        .0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_post_finishes_under_its_lease_while_an_idempotent_one_is_interrupted() {
    for steps_down in [false, true] {
        let api = Api::start();
        let project = with_hooks(&api).await;
        let mut leader = project.site.leader("a").await;
        let id = project.request("http.once");
        let once = api.receive(&["/once"]).await;
        project.request("http.again");
        let again = api.receive(&["/again"]).await;
        let _successor = project.site.node("b");
        if steps_down {
            project.site.command(0, &["lease", "step-down"]);
        } else {
            leader.signal(Signal::SIGTERM);
        }
        again.closed().await;
        await_renewals(&project).await;
        once.reply("200 OK").await;
        assert_eq!(project.outcome(0, &id)["run"]["node"], "a");
        api.receive(&["/again"]).await;
        if !steps_down {
            assert_eq!(exit_code(&mut leader).await, Some(0));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_post_that_is_redirected_during_a_stop_is_left_to_the_next_leader() {
    let api = Api::start();
    let project = with_hooks(&api).await;
    let leader = project.site.leader("a").await;
    let id = project.request("http.once");
    let first = api.receive(&["/once"]).await;
    let _successor = project.site.node("b");
    leader.signal(Signal::SIGTERM);
    logged(&leader, FINISHING).await;
    let moved = "307 Moved\r\nLocation: /moved";
    first.reply(moved).await;
    api.receive(&["/once"]).await.reply(moved).await;
    api.receive(&["POST /moved"]).await.reply("200 OK").await;
    assert_eq!(project.outcome(0, &id)["run"]["node"], "b");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_pass_finishes_its_post_unless_a_second_signal_comes() {
    let api = Api::start();
    let project = with_hooks(&api).await;
    for (name, is_forced) in [("patient", false), ("forced", true)] {
        let id = project.request("http.once");
        let flags = ["--until-idle", &project.site.config_flag()];
        let mut pass = Node::start(name, project.dir.path(), &flags);
        let request = api.receive(&["/once"]).await;
        pass.signal(Signal::SIGTERM);
        logged(&pass, FINISHING).await;
        if is_forced {
            assert_eq!(pass.stop(), Some(128 + Signal::SIGTERM as i32));
        } else {
            request.reply("200 OK").await;
            assert_eq!(exit_code(&mut pass).await, Some(10));
            project.outcome(0, &id);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL"]
async fn a_statement_without_a_key_finishes_unless_its_job_is_disabled() {
    for is_disabled in [false, true] {
        let target = Database::create(Kind::Postgres).await.unwrap();
        let mut ledger = Ledger::create(&target.url()).await;
        let config = format!(
            "[databases.app]\nurl = {:?}\nplugins = ['sql.*']\ntrusted = true\nlock-timeout = '50s'",
            target.url()
        );
        let project = Project::new(Kind::Sqlite, &config).await;
        let file = "[[job]]\nname = 'sql.job'\nschedule.on-demand = true\nconfig = { database = 'app', \
                    mode = 'autocommit', statements = 'UPDATE account SET balance = balance + 1' }";
        project.apply(0, file, &["--yes", GRANT]);
        let mut leader = project.site.leader("a").await;
        ledger.0.run("BEGIN; LOCK TABLE account").await.unwrap();
        let id = project.request("sql.job");
        let waiters =
            "SELECT count(*) FROM pg_locks WHERE relation = 'account'::regclass AND NOT granted";
        let is_blocked = async || (ledger.number(waiters).await > 0).then_some(());
        until("the statement waits", BOUND, is_blocked).await;
        leader.signal(Signal::SIGTERM);
        logged(&leader, FINISHING).await;
        await_renewals(&project).await;
        if is_disabled {
            project.plugin(&["disable", "sql.job"]);
        }
        ledger.0.run("COMMIT").await.unwrap();
        assert_eq!(exit_code(&mut leader).await, Some(0));
        assert_eq!(ledger.balance().await, i64::from(!is_disabled));
        if !is_disabled {
            project.outcome(0, &id);
        }
    }
}
