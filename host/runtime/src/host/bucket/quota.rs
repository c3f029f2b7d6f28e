//! Enforces the quota on a plugin's files.

use aedile_control::model::lock;
use aedile_engine::wit::ErrorKind;
use aedile_guard::backend::Backend;
use aedile_storage::FileKey;

use super::{Bucket, Result, fail};

const PAGE: usize = 1000;

impl<B: Backend> Bucket<B> {
    /// Charges the quota for giving `key` this size. A write that does not grow the total is
    /// always allowed.
    pub(super) async fn reserve(&self, call: &str, key: &FileKey, size: u64) -> Result<()> {
        let Some(quota) = self.quota else {
            return Ok(());
        };
        let totals = &self.tasks.file_totals.0;
        let bound = lock(totals).get(&self.plugin).copied();
        let total = match bound.map(|bound| bound.saturating_add(size)) {
            Some(total) if total <= quota => total,
            _ => {
                let stored = self.total().await?;
                let replaced = self.size(key).await?.unwrap_or(0);
                let total = stored.saturating_sub(replaced).saturating_add(size);
                if total > quota && size > replaced {
                    return fail(
                        ErrorKind::LimitExceeded,
                        format!(
                            "`{call}` would bring the job's files to {total} bytes, above their \
                             quota of {quota}; delete some, or raise --file-bytes"
                        ),
                    );
                }
                // The write may fail and leave the old file.
                total.max(stored)
            }
        };
        lock(totals).insert(self.plugin.clone(), total);
        Ok(())
    }

    async fn total(&self) -> Result<u64> {
        let mut total = 0;
        let mut after = None;
        loop {
            let mut page = self.list("", after, PAGE).await?;
            total = page
                .iter()
                .map(|file| file.size)
                .fold(total, u64::saturating_add);
            match page.pop() {
                Some(last) => after = Some(last.key),
                None => return Ok(total),
            }
        }
    }
}
