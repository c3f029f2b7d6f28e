//! The jobs' health in a simulated database.

use async_trait::async_trait;

use super::Simulated;
use crate::LogError;
use crate::health::{HealthRow, HealthRows, HealthStore};

#[async_trait]
impl HealthStore for Simulated {
    async fn rows(&self, selection: HealthRows<'_>) -> Result<Vec<HealthRow>, LogError> {
        let mut rows = self
            .bounded(self.timeouts.fetch, self.database.health())
            .await?;
        match selection {
            HealthRows::ChangedFrom(serial) => {
                for row in rows.iter_mut().filter(|row| row.serial < serial) {
                    row.facts.clear();
                }
            }
            HealthRows::Of(plugin) => rows.retain(|row| row.plugin == plugin),
        }
        Ok(rows)
    }

    async fn put(&self, rows: &[HealthRow]) -> Result<(), LogError> {
        let write = self.database.put_health(rows.to_vec());
        self.bounded(self.timeouts.small, write).await
    }

    async fn remove(&self, plugin: &str, serial: i64) -> Result<(), LogError> {
        let write = self.database.delete_health(plugin.to_owned(), serial);
        self.bounded(self.timeouts.small, write).await
    }
}
