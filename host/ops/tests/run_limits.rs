//! Run limits in JSON: in a request, and in the revision that an older release must read.

use aedile_control::{revision, revision_key};
use aedile_log::{Log, LogOptions};
use aedile_ops::{Author, Change, Cluster, Settings};
use serde_json::json;

/// The stored types of release 973eee0. Never change them.
#[expect(dead_code, reason = "the fields only have to parse")]
mod released {
    use serde::Deserialize;

    #[derive(Deserialize)]
    pub(crate) struct Record {
        pub(crate) v: u64,
        action: String,
        who: String,
        #[serde(default)]
        why: String,
        at_ms: i64,
        of: Option<u64>,
        module: Module,
        version: String,
        enabled: bool,
        fenced: bool,
        grants: Vec<String>,
        kv_prefixes: Vec<String>,
        pub(crate) schedule: Schedule,
        config: serde_json::Map<String, serde_json::Value>,
        limits: Limits,
        lease: Option<String>,
        canary: u32,
        removed: bool,
    }

    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Module {
        embedded: bool,
        digest: Option<String>,
        size: Option<u64>,
        signature: Option<String>,
        source: Option<String>,
    }

    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub(crate) struct Schedule {
        interval_ms: Option<u64>,
        jitter_ms: Option<u64>,
        pub(crate) cron: Option<String>,
        on_demand: bool,
    }

    #[derive(Default, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    struct Limits {
        memory: Option<u64>,
        cpu_ms: Option<u64>,
        wall_ms: Option<u64>,
        host_call_bytes: Option<u64>,
        log_bytes: Option<u64>,
        commands: Option<u64>,
        storage_operations: Option<u64>,
        kv_bytes: Option<u64>,
    }
}

#[tokio::test]
async fn release_973eee0_reads_a_revision_with_run_limits() -> Result<(), Box<dyn std::error::Error>>
{
    const EITHER_DAY: &str = "0 3 +1-7 * MON";
    let directory = tempfile::tempdir()?;
    let url = format!("sqlite:{}/meta.db", directory.path().display());
    let cluster = Cluster::new(url.parse()?);
    Log::open(&cluster.url, LogOptions::default(), cluster.clock.clone())
        .await?
        .close()
        .await;
    let settings = json!({"cron": EITHER_DAY, "attempts": 3, "deadline": "2h"});
    let change = Change::Set("cleaner".to_owned(), serde_json::from_value(settings)?);
    cluster.apply(change, &Author::new("test", "")).await?;

    let log = cluster.open_log().await?;
    let state = log.view().state.clone();
    log.close().await;
    let expected = json!({"attempts": 3, "deadline_ms": 7_200_000});
    let revision = revision(&state, "cleaner", 1).ok_or("no revision")??;
    assert_eq!(json!(revision.record.spec.run_limits), expected);
    let stored = state
        .kv_get(&revision_key("cleaner", 1))
        .ok_or("no revision")?;
    let record: released::Record = serde_json::from_slice(stored)?;
    assert_eq!(
        (record.v, record.schedule.cron.as_deref()),
        (1, Some(EITHER_DAY))
    );
    Ok(())
}

#[test]
fn attempts_are_a_number_or_text() {
    let parse = |value| serde_json::from_value::<Settings>(json!({"attempts": value}));
    for (value, text) in [(json!(3), "3"), (json!("3"), "3"), (json!("none"), "none")] {
        assert_eq!(parse(value).expect(text).attempts.as_deref(), Some(text));
    }
    for value in [json!(1.5), json!(true), json!([3])] {
        assert!(parse(value).is_err());
    }
}
