//! The `backup` interface. Each function requires its own grant.

use std::time::Duration;

use super::reply::Returned;
use crate::bindings::generated::aedile::maintenance::backup::{Archive, Host};
use crate::run::context::Context;

impl Host for Context {
    async fn write(&mut self, snapshot: bool) -> Returned<Archive> {
        self.count_storage(1)?;
        self.request("backup.write", |host| host.write_backup(snapshot))
            .await
    }

    async fn prune(&mut self, keep_ms: u64) -> Returned<u32> {
        self.count_storage(1)?;
        let keep = Duration::from_millis(keep_ms);
        self.request("backup.prune", |host| host.prune_backups(keep))
            .await
    }
}
