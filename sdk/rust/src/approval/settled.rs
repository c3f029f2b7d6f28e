//! Remembers the selection that needs no approval any more.

use serde::{Deserialize, Serialize};

use crate::{Failure, Host};

const KEY: &str = "settled";
const EARLIER_PREFIX: &str = "aedile/earlier-configs/";
const LIVE_PREFIX: &str = "aedile/live-configs/";
/// How many configurations are read from the host.
const MAX_CONFIGS: u32 = 100;

/// A configuration, or the keys of it that make up a selection.
pub type Config = serde_json::Map<String, serde_json::Value>;

#[derive(Serialize, Deserialize)]
struct Stored {
    config: Config,
    /// The newest of the earlier configurations, whose revision can be pruned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<Config>,
}

/// A damaged value counts as none, which makes the selection new.
fn stored(host: &impl Host) -> Option<Stored> {
    host.get_json(KEY).ok().flatten()
}

fn from_host(host: &impl Host, prefix: &str, limit: u32) -> impl Iterator<Item = Config> {
    let entries = host.kv_scan(prefix, None, limit).into_iter();
    entries.filter_map(|entry| serde_json::from_slice(&entry.value).ok())
}

/// The selection that the job has last settled on, or else its last configuration from before
/// Aedile 0.2.0.
pub fn settled(host: &impl Host) -> Option<Config> {
    let own = stored(host).map(|stored| stored.config);
    own.or_else(|| from_host(host, EARLIER_PREFIX, 1).next())
}

/// Records that a selection is no longer new. It writes only if that changes anything.
///
/// # Errors
/// The key was not written.
pub fn settle(host: &mut impl Host, selection: &Config) -> Result<(), Failure> {
    let earlier = match stored(host) {
        Some(stored) if stored.config == *selection => return Ok(()),
        Some(stored) => stored.earlier,
        None => from_host(host, EARLIER_PREFIX, 1).next(),
    };
    let config = selection.clone();
    host.set_json(KEY, &Stored { config, earlier })
}

/// The job's configurations from before Aedile 0.2.0. A later check should not refuse their values.
pub fn earlier_configs(host: &impl Host) -> Vec<Config> {
    let kept = stored(host).and_then(|stored| stored.earlier);
    from_host(host, EARLIER_PREFIX, MAX_CONFIGS)
        .chain(kept)
        .collect()
}

/// The configurations with which the job has been live, newest first, whether or not they have run.
pub fn live_configs(host: &impl Host) -> Vec<Config> {
    from_host(host, LIVE_PREFIX, MAX_CONFIGS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Host as _;
    use crate::testing::Host;

    #[test]
    fn an_earlier_configuration_is_settled_and_outlasts_its_revision() {
        let config = |ttl: &str| Config::from_iter([("ttl".to_owned(), ttl.into())]);
        let mut host = Host::new("job");
        assert_eq!(settled(&host), None);
        let mut upgraded = Host::new("job");
        let key = format!("{EARLIER_PREFIX}0");
        upgraded.state.put(&key, br#"{"ttl":"1d"}"#);
        upgraded.pin();
        assert_eq!(settled(&upgraded), Some(config("1d")));

        settle(&mut upgraded, &config("2d")).unwrap();
        upgraded.pin();
        let own: serde_json::Value = upgraded.get_json(KEY).unwrap().unwrap();
        host.set_json(KEY, &own).unwrap();
        host.pin();
        assert_eq!(settled(&host), Some(config("2d")));
        assert_eq!(earlier_configs(&host), [config("1d")]);
    }
}
