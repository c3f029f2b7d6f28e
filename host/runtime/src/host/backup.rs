//! Implements the `backup` interface.

use std::time::Duration;

use aedile_engine::Reply;
use aedile_engine::wit::Archive;
use aedile_guard::backend::Backend;
use aedile_state::Mode;

use crate::host::PluginHost;
use crate::tasks::backup::Backup;

impl<B: Backend> PluginHost<B> {
    pub(crate) async fn write_archive(&self, snapshot: bool) -> Reply<Archive> {
        let tasks = self.tasks.clone();
        let reply = self
            .tracked_reply(async move { Ok(tasks.archive.write(&tasks.guards, snapshot).await?) })
            .await?;
        if let Ok(Backup {
            failure: Some(reason),
            ..
        }) = &reply
        {
            self.notes
                .failed_backup(format!("nothing was backed up: {reason}"));
        }
        let reply = Ok(reply.map(|backup| backup.archive));
        // The call succeeds, so its run must say that.
        let problem = match &reply {
            _ if !Mode::of(&self.view.state).is_claimed() => {
                Some("PicoMQ has not used this database; see `aedile check`")
            }
            Ok(Ok(archive)) => archive.problem.as_deref(),
            _ => None,
        };
        if let Some(problem) = problem {
            let at = self.guards.backend.clock().unix();
            self.notes
                .line(at.0, "warn", &format!("nothing was backed up: {problem}"));
        }
        reply
    }

    pub(crate) async fn prune_archive(&self, keep: Duration) -> Reply<u32> {
        let tasks = self.tasks.clone();
        self.tracked_reply(async move { Ok(tasks.archive.prune(&tasks.guards, keep).await?) })
            .await
    }
}
