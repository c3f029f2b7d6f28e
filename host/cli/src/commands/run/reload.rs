//! Reloads the allowed origins, the proxy, the databases and the secrets of a running node.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use aedile_clock::Workers;
use aedile_log::MetaUrl;
use aedile_ops::Node;
use aedile_outbound::{
    DatabaseAccess, DatabaseEntry, HttpAccess, HttpProxy, SecretAccess, SecretEntry, check_secrets,
    database_urls,
};
use tokio::signal::unix::Signal;

use crate::config::{Config, ConfigError};
use crate::{commands, settings};

const POLL: Duration = Duration::from_secs(1);

/// The settings that can be reloaded.
#[derive(PartialEq)]
struct Entries {
    origins: Option<String>,
    proxy: HttpProxy,
    databases: Vec<DatabaseEntry>,
    secrets: Vec<SecretEntry>,
}

impl Entries {
    fn of(config: &Config) -> Result<Self, ConfigError> {
        Ok(Self {
            origins: config.text(settings::HTTP_ALLOW).map(str::to_owned),
            proxy: config.http_proxy()?,
            databases: config.database_entries()?,
            secrets: config.secret_entries()?,
        })
    }
}

/// A running node's access to outside services.
pub(super) struct Access {
    /// The metadata that the node runs on, whatever the file says by now.
    metadata: MetaUrl,
    http: HttpAccess,
    databases: DatabaseAccess,
    secrets: SecretAccess,
    entries: Entries,
}

impl Access {
    pub(super) fn of(node: &Node, config: &Config) -> Result<Self, ConfigError> {
        Ok(Self {
            metadata: node.url.clone(),
            http: node.services.http.clone(),
            databases: node.services.databases.clone(),
            secrets: node.services.secrets.clone(),
            entries: Entries::of(config)?,
        })
    }

    /// Applies all entries or none. Returns whether any has changed.
    fn reload(&mut self, config: &Config) -> Result<bool, ConfigError> {
        let (new, services) = (Entries::of(config)?, config.services()?);
        if new.origins != self.entries.origins || new.proxy != self.entries.proxy {
            self.http.reload(&services.http);
        }
        if new.databases != self.entries.databases {
            self.databases
                .reload(&DatabaseAccess::new(&self.metadata, new.databases.clone()));
            warn_if_unreadable(&self.databases);
            for warning in config.database_warnings() {
                tracing::warn!("{warning}");
            }
        }
        if new.secrets != self.entries.secrets {
            self.secrets.reload(&services.secrets);
            for warning in config.secret_warnings() {
                tracing::warn!("{warning}");
            }
        }
        Ok(std::mem::replace(&mut self.entries, new) != self.entries)
    }
}

/// Warns about each database whose URL cannot be read now.
pub(super) fn warn_if_unreadable(databases: &DatabaseAccess) {
    for (database, url) in database_urls(databases) {
        if let Err(reason) = url {
            tracing::warn!(database, "{reason}");
        }
    }
}

/// The same for secrets.
async fn warn_of_unreadable_secrets(secrets: &SecretAccess) {
    for (_, read) in check_secrets(secrets, &commands::clock()).await {
        if let Err(reason) = read {
            tracing::warn!("{reason}");
        }
    }
}

/// Reloads on each `hangup`, and once the configuration's files have changed and stayed unchanged.
pub(super) async fn follow(
    config: &Config,
    mut access: Access,
    mut hangup: Option<&mut Signal>,
) -> Infallible {
    let clock = commands::clock();
    warn_of_unreadable_secrets(&access.secrets).await;
    let files = config.files();
    // They may have changed since the node read them.
    let mut loaded = Vec::new();
    let mut seen = Vec::new();
    loop {
        let signalled = tokio::select! {
            biased;
            Some(()) = async { hangup.as_mut()?.recv().await } => true,
            () = clock.sleep(POLL) => false,
        };
        let before = std::mem::replace(&mut seen, contents(&files, clock.workers()).await);
        if !signalled && (seen != before || seen == loaded) {
            continue;
        }
        loaded.clone_from(&seen);
        match config.reload().and_then(|config| access.reload(&config)) {
            Ok(false) if !signalled => {}
            Ok(_) => {
                tracing::info!(
                    "reloaded http-allow, http-proxy, databases and secrets; other settings need a restart"
                );
                warn_of_unreadable_secrets(&access.secrets).await;
            }
            Err(error) => tracing::warn!(
                "keeping the allowed origins, the proxy, databases and secrets, because the configuration is invalid: {error}"
            ),
        }
    }
}

/// The text of those files that can be read.
async fn contents(files: &[PathBuf], workers: Workers) -> Vec<String> {
    let mut texts = Vec::new();
    for file in files {
        let file = file.clone();
        // Reading a pipe could block forever.
        let read = move || {
            file.is_file()
                .then(|| aedile_supply::file::read_text(&file).ok())?
        };
        texts.extend(workers.run(read).await.ok().flatten());
    }
    texts
}
