//! Warnings and previews for cron schedules.

use crate::cluster::{Cluster, run};

#[test]
fn a_doubtful_schedule_is_refused_and_check_warns_of_one_in_a_file() {
    let cluster = Cluster::unpack("node-a");
    let set = |cron| cluster.run(&["plugin", "set", "expiry", "--cron", cron]);
    let warnings = || {
        let report = cluster.run(&["check", "--json"]).exits(0).json();
        let items = report["items"].as_array().unwrap().iter();
        items
            .filter(|item| item["state"] == "warn" && item.to_string().contains("`0 3 * * 0`"))
            .count()
    };
    set("0 3 */1 * 0").exits(2).assert_prints(&["`0 3 * * 0`"]);
    set("@every 5m").exits(2).assert_prints(&["--every 5m"]);
    assert_eq!(warnings(), 0);
    let settings = cluster.path().join("aedile.toml");
    std::fs::write(&settings, "[plugins.expiry]\nschedule.cron = '0 3 */1 * 0'").unwrap();
    assert_eq!(warnings(), 1);
    std::fs::remove_file(settings).unwrap();
    // That is on Saturday in UTC.
    set("0 3 * * 0 Asia/Tokyo")
        .exits(0)
        .assert_prints(&["Sun 03:00", "T18:00:00Z"]);
    assert_eq!(warnings(), 0);
}

#[test]
fn only_an_interval_is_shown_with_its_jitter() {
    let cluster = Cluster::unpack("node-a");
    for (schedule, has_jitter) in [("--every=1h", true), ("--cron=0 3 * * *", false)] {
        cluster
            .run(&["plugin", "set", "expiry", schedule, "--jitter=7m"])
            .exits(0);
        let show = ["plugin", "show", "expiry", &cluster.meta()];
        let shown = run(cluster.path(), &show).exits(0).stdout;
        assert_eq!(shown.contains("up to 7m"), has_jitter, "{shown}");
    }
}
