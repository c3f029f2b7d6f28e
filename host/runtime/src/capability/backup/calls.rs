//! Implements the `backup` interface.

use std::time::Duration;

use aedile_engine::Reply;
use aedile_engine::wit::Archive;

use crate::backend::Backend;
use crate::host::PluginHost;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn write_archive(&self, snapshot: bool) -> Reply<Archive> {
        let guards = self.guards.clone();
        self.capability(async move { Ok(guards.archive.write(&guards, snapshot).await?) })
            .await
    }

    pub(crate) async fn prune_archive(&self, keep: Duration) -> Reply<u32> {
        let guards = self.guards.clone();
        self.capability(async move { Ok(guards.archive.prune(&guards, keep).await?) })
            .await
    }
}
