//! Fuzzes the values of the replicated keys under `aedile/`. Each must either parse or be
//! reported as damaged, and a revision must survive a round trip.

use aedile_control as control;
use aedile_control::parked::Parked;
use aedile_control::{Record, revision_key};
use aedile_state::{Command, State};

const PLUGIN: &str = "cleaner";

fn put(state: &mut State, key: &str, value: &[u8]) {
    let (key, value) = (key.to_owned(), value.to_vec());
    state
        .apply(&Command::PutKv { key, value })
        .expect("a key can be set");
}

pub(crate) fn run(input: &[u8]) {
    let mut state = State::new();
    put(&mut state, &revision_key(PLUGIN, 1), input);
    put(&mut state, "aedile/plugin/cleaner/run/1", input);
    put(&mut state, "aedile/parked/chunk/00000000", input);
    put(&mut state, "aedile/parked/request/1", input);

    assert_eq!(control::names(&state), [PLUGIN]);
    assert_eq!(control::run_requests(&state).len(), 1);
    let parked = Parked::read(&state);
    assert!(parked.problems.len() <= 2);
    let _ = parked.objects().count();

    match control::latest(&state, PLUGIN).expect("it has a revision") {
        Ok(revision) => revision_holds(&mut state, &revision.record),
        Err(damaged) => assert!(damaged.number == Some(1) && !damaged.to_string().is_empty()),
    }
}

fn revision_holds(state: &mut State, record: &Record) {
    let mut written = serde_json::to_value(record).expect("a record is JSON");
    written["v"] = 1.into();
    put(
        state,
        &revision_key(PLUGIN, 2),
        written.to_string().as_bytes(),
    );
    let again = control::revision(state, PLUGIN, 2).expect("it is there");
    assert_eq!(&again.expect("what was written is read").record, record);
    assert_eq!(control::history(state, PLUGIN).len(), 2);
    let _ = control::before(state, PLUGIN, 2);
    match record.checked_spec() {
        Ok(settings) => {
            let interval = settings.schedule.interval().unwrap_or_default();
            assert!(interval <= super::schedule::LONGEST);
            assert!(settings.limits.check().is_ok());
            let prefixes = &settings.kv_prefixes;
            assert!(
                prefixes
                    .iter()
                    .all(|prefix| control::check_prefix(prefix).is_ok())
            );
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    super::texts(&[
        r#"{"v":1,"action":"deploy","who":"ann","why":"","at_ms":1796252400000,"module":{"digest":"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855","size":9,"signature":"s","source":"oci://a.b/c:1"},"version":"0.1.0","enabled":true,"fenced":false,"grants":["state","commands.put-kv"],"kv_prefixes":["tmp/"],"schedule":{"interval_ms":1000,"jitter_ms":10},"config":{"a":[1,2.5,null,{"b":"c"}]},"limits":{"memory":1048576,"cpu_ms":100,"wall_ms":1000,"host_call_bytes":4096,"log_bytes":1,"commands":5,"storage_operations":6},"lease":null,"canary":0,"removed":false}"#,
        r#"{"v":1,"action":"set","who":"","at_ms":0,"of":1,"module":{"embedded":true},"version":"","enabled":false,"fenced":true,"grants":[],"kv_prefixes":[],"schedule":{"cron":"0 3 * * *"},"config":{},"limits":{},"lease":"own","canary":3,"removed":true}"#,
        r#"{"v":1,"action":"rollback","who":"","at_ms":0,"module":{"embedded":true},"version":"","enabled":true,"fenced":true,"grants":["all"],"kv_prefixes":["aedile/"],"schedule":{"on_demand":true},"config":{},"limits":{},"lease":null,"canary":0,"removed":false}"#,
        r#"{"v":2}"#,
        r#"{"v":1,"who":"bob","at_ms":7}"#,
        r#"{"version":1,"reasons":["denied"],"objects":[[7,0,1796252400000,40],[8,0,0,1]]}"#,
        r#"{"version":1,"retry":[7,8]}"#,
        r#"{"version":1,"forget":[7]}"#,
    ])
}
