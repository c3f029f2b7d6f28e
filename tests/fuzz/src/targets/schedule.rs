//! Fuzzes the cron expressions and intervals that operators write for plugins. Any accepted
//! schedule must be usable for computing due times.

use std::time::Duration;

use aedile_control::check_cron;
use aedile_runtime::source::parse_settings;

/// The longest interval that `--every` accepts.
pub(super) const LONGEST: Duration = Duration::from_secs(365 * 24 * 3600);

pub(crate) fn run(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    let cron = check_cron(text);
    let quoted = toml::Value::String(text.to_owned());
    let settings = parse_settings(&format!("[schedule]\ncron = {quoted}"));
    assert_eq!(cron.is_ok(), settings.is_ok(), "{cron:?}");

    let both = format!("[schedule]\ninterval = {quoted}\njitter = {quoted}");
    if let Ok(settings) = parse_settings(&both) {
        let schedule = settings.schedule;
        assert!(schedule.interval().max(schedule.jitter()) <= Some(LONGEST));
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    super::texts(&[
        "0 3 * * *",
        "*/10 * * * * *",
        "0 0 3 12 *",
        "0 12 * * MON-FRI",
        "5,10-20/3 */2 1,15,L * 1#2",
        "0 0 29 2 *",
        "0 0 31W * 5L",
        "@yearly",
        "30s",
        "1h 30m",
        "18446744073709551615s",
        "2days 3hours 4us",
    ])
}
