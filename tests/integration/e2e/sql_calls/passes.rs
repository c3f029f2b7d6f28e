//! Which jobs a single pass starts again in its later rounds.

use super::guest::Step::{self, Autocommit, Query, SaveCursor};
use super::guest::job_with_keys;
use super::{ADD, Fixture, PASS, READ};

const ROUNDS: u64 = 8;

impl Fixture {
    fn deploy_with_keys(&self, steps: &[Step]) {
        self.write("job.wasm", job_with_keys(steps).bytes);
        let deploy = "plugin deploy job.wasm --force --on-demand --grant sql.query,sql.execute,commands.put-kv";
        self.shell.aedile(0, deploy);
    }
}

#[tokio::test]
async fn a_reader_starts_again_only_while_it_moves_a_cursor_without_reporting_more() {
    let fixture = Fixture::standalone().await;
    let ticks = |command| fixture.shell.json(command)["totals"]["ticks"].take();
    fixture.deploy_other();
    fixture.deploy_with_keys(&[Query(READ)]);
    // The other plugin's write causes a second round, in which only it ticks.
    assert_eq!(ticks("run --until-idle --only job,other"), 3);

    // A requested run takes the place of the pass's own.
    fixture.shell.aedile(0, "plugin run job");
    assert_eq!(ticks(PASS), 1);

    fixture.deploy_with_keys(&[Query(READ), SaveCursor]);
    assert_eq!(ticks(PASS), ROUNDS);
}

#[tokio::test]
async fn a_writer_that_is_stopped_while_its_keys_change_is_named() {
    let mut fixture = Fixture::standalone().await;
    let is_named = |output: &str| {
        let has_advice = output
            .lines()
            .any(|line| line.contains("job") && line.contains("`more`"));
        assert_ne!(has_advice, output.contains("no work remains"), "{output}");
        has_advice
    };
    fixture.deploy_with_keys(&[Autocommit(ADD)]);
    assert!(!is_named(&fixture.shell.aedile(0, PASS)));

    fixture.deploy_with_keys(&[Autocommit(ADD), SaveCursor]);
    assert!(is_named(&fixture.shell.aedile(0, PASS)));
    fixture.shell.aedile(0, "plugin run job");
    assert!(is_named(&fixture.shell.aedile(0, PASS)));
    assert_eq!(fixture.balance().await, 3);
}
