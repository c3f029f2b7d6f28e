//! Implements the `backup` interface.

use std::time::Duration;

use aedile_engine::Reply;
use aedile_engine::wit::Archive;

use crate::backend::Backend;
use crate::host::PluginHost;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn write_archive(&self, snapshot: bool) -> Reply<Archive> {
        let capabilities = self.capabilities.clone();
        self.capability(async move {
            Ok(capabilities
                .archive
                .write(&capabilities.guards, snapshot)
                .await?)
        })
        .await
    }

    pub(crate) async fn prune_archive(&self, keep: Duration) -> Reply<u32> {
        let capabilities = self.capabilities.clone();
        self.capability(async move {
            Ok(capabilities
                .archive
                .prune(&capabilities.guards, keep)
                .await?)
        })
        .await
    }
}
