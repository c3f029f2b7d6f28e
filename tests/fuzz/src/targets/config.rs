//! Fuzzes `aedile.toml`, plugin settings files and plugin manifests. Each input must either
//! parse or be rejected with a message that locates the error.

use std::path::Path;

use aedile_engine::Manifest;
use aedile_runtime::source::parse_settings;

pub(crate) fn run(input: &[u8]) {
    match Manifest::parse(input) {
        Ok(manifest) => assert!(!manifest.schedule.interval.is_zero()),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    if let Err(error) = aedile::config::check_file(Path::new("aedile.toml"), text) {
        let reported = error.to_string();
        assert!(reported.starts_with("aedile.toml:"), "{reported}");
    }
    match parse_settings(text) {
        Ok(settings) => assert!(settings.limits.check().is_ok()),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let reference = include_str!("../../../../host/cli/reference.toml");
    let set = reference
        .lines()
        .filter_map(|line| line.strip_prefix("#: "));
    let set: Vec<String> = set.map(str::to_owned).collect();
    let mut seeds: Vec<Vec<u8>> = set.chunks(6).map(|some| some.join("\n").into()).collect();
    seeds.extend(super::texts(&[
        "[plugins.cleaner]\nenabled = false\n[plugins.orphans.schedule]\ncron = \"0 3 * * *\"",
        "enabled = true\nfenced = true\ngrants = [\"state\", \"commands.put-kv\"]\nkv-prefixes = [\"tmp/\"]",
        "[schedule]\ninterval = \"30s\"\njitter = \"3s\"\n[config]\nkeep = 7\nat = 1979-05-27T07:32:00Z",
        "[limits]\nmemory = \"32 MiB\"\ncpu = \"2s\"\nwall = \"20s\"\nlog-bytes = 1024\ncommands = 5",
        "[config.deep]\nlist = [1, 0xff, 1e400, nan, true]\n",
        r#"{"name":"a","version":"0.1.0","grants":["state"],"schedule":{"interval":"1s","jitter":"5m"}}"#,
        r#"{"name":"a","version":"1","grants":[],"schedule":{"interval":"0s"},"config-schema":{"type":"object"}}"#,
    ]));
    seeds
}
