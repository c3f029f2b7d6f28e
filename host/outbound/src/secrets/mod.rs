//! The named secrets that each plugin may read.
//!
//! The list is a node setting and is never stored in the metadata. Deploying a plugin therefore
//! cannot name a file or a variable to read.

mod entry;
mod scripted;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};

use aedile_clock::SharedClock;
use aedile_control::model::lock;
use aedile_control::node::pattern::JobPattern;
use futures_util::future::join_all;

pub use self::entry::{SecretEntry, check_secret_name};
pub use self::scripted::TestSecrets;
use crate::secret_source::{READ_TIMEOUT, Rotating};

/// How many values of a secret stay masked. Old ones often remain valid for a while.
const RECENT_VALUES: usize = 4;

/// The secrets that each plugin may read. The default lists none. Clones share the list.
///
/// ```
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use aedile_outbound::{SecretAccess, SecretEntry, Services};
///
/// let key = SecretEntry::file("hook-key", "/run/secrets/hook-key")?.with_plugins("signer")?;
/// let mut services = Services::default();
/// services.secrets = SecretAccess::new([key]);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct SecretAccess {
    by_name: Arc<Mutex<BTreeMap<String, ListedSecret>>>,
}

impl SecretAccess {
    /// Lists secrets. Of two entries with one name, the later applies. Nothing is read yet.
    pub fn new(entries: impl IntoIterator<Item = SecretEntry>) -> Self {
        let list = |entry: SecretEntry| (entry.name.clone(), ListedSecret::new(entry));
        Self {
            by_name: Arc::new(Mutex::new(entries.into_iter().map(list).collect())),
        }
    }

    /// Replaces the entries with those of `new`, also in every clone that a running node has. The
    /// earlier values of a name that is still listed stay masked.
    pub fn reload(&self, new: &Self) {
        let mut next = lock(&new.by_name).clone();
        let mut current = lock(&self.by_name);
        for (name, listed) in &mut next {
            let Some(old) = current.remove(name) else {
                continue;
            };
            listed.recent = old.recent;
            if old.value.source == listed.value.source {
                listed.value = old.value;
            }
        }
        *current = next;
    }

    /// The secrets that are listed for the plugin, by name.
    pub fn listed_for(&self, plugin: &str) -> Vec<ListedSecret> {
        let lists =
            |secret: &&ListedSecret| secret.plugins.iter().any(|pattern| pattern.matches(plugin));
        lock(&self.by_name)
            .values()
            .filter(lists)
            .cloned()
            .collect()
    }

    /// The plugins that have a secret.
    pub(crate) fn plugins(&self) -> BTreeSet<JobPattern> {
        let by_name = lock(&self.by_name);
        let patterns = by_name.values().flat_map(|listed| &listed.plugins);
        patterns.cloned().collect()
    }
}

/// The value of a secret. `Debug` hides it.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretValue(pub String);

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// One secret of a node.
#[derive(Clone, Debug)]
pub struct ListedSecret {
    /// The name by which a plugin asks for it.
    pub name: String,
    plugins: BTreeSet<JobPattern>,
    value: Arc<Rotating<SecretValue>>,
    /// The latest distinct values, newest first.
    recent: Arc<Mutex<VecDeque<SecretValue>>>,
}

impl ListedSecret {
    fn new(entry: SecretEntry) -> Self {
        Self {
            name: entry.name,
            plugins: entry.plugins,
            value: Arc::new(Rotating::new(entry.source)),
            recent: Arc::default(),
        }
    }

    /// Reads the current value.
    pub async fn read(&self, clock: &SharedClock) -> Result<SecretValue, String> {
        let secret = self.clone();
        let task = clock.workers().run(move || secret.read_blocking());
        let read = match clock.timeout(READ_TIMEOUT, task).await {
            Ok(joined) => joined.unwrap_or_else(|error| Err(error.to_string())),
            Err(_) => Err(format!("its file was not read within {READ_TIMEOUT:?}")),
        };
        read.map_err(|reason| format!("the secret `{}` is unavailable: {reason}", self.name))
    }

    fn read_blocking(&self) -> Result<SecretValue, String> {
        let value = self
            .value
            .read_text(&self.name, |text| Ok(SecretValue(text.to_owned())))?;
        let mut recent = lock(&self.recent);
        recent.retain(|old| *old != value);
        recent.push_front(value.clone());
        recent.truncate(RECENT_VALUES);
        Ok(value)
    }

    /// The latest values that this node has read.
    pub fn recent(&self) -> VecDeque<SecretValue> {
        lock(&self.recent).clone()
    }
}

/// Reads every secret. Returns its name with the length of its value, or with why it has none.
pub async fn check_secrets(
    access: &SecretAccess,
    clock: &SharedClock,
) -> Vec<(String, Result<usize, String>)> {
    let all = lock(&access.by_name).clone().into_iter();
    let check = |(name, secret): (String, ListedSecret)| async move {
        (name, secret.read(clock).await.map(|value| value.0.len()))
    };
    join_all(all.map(check)).await
}
