//! Implements the `commands` interface. Checks for destructive commands are in
//! `destructive`.

use aedile_engine::wit::{Answer, Put};
use aedile_engine::{Call, Fatal, LimitName};
use aedile_guard::backend::Backend;
use aedile_guard::{Action, Item, item};
use aedile_log::View;
use aedile_state::{Command, ObjectId, Registry, State};

use super::PluginHost;
use super::quota::Write;

impl<B: Backend> PluginHost<B> {
    pub(super) async fn expire(&self) -> Call<Answer> {
        let gc = self.tasks.gc.clone();
        let plugin = self.plugin.clone();
        let item = self
            .tracked(async move { gc.expire(&plugin).await })
            .await?;
        Ok(item.map(|item| self.answer("ExpirePreparedObjects", item)))
    }

    pub(super) async fn clean(&self, ids: Vec<u64>) -> Call<Vec<Answer>> {
        let ids: Vec<ObjectId> = ids.into_iter().map(ObjectId).collect();
        let gc = self.tasks.gc.clone();
        let plugin = self.plugin.clone();
        let items = self
            .tracked(async move { gc.clean(&plugin, &ids).await })
            .await?;
        Ok(items.map(|items| self.answers("CleanDestroyedObjects", items)))
    }

    pub(super) async fn put(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>> {
        let judged = entries
            .into_iter()
            .map(|Put { key, value }| {
                self.admit(&key, Write::Put(&value))?;
                Ok(Command::PutKv { key, value })
            })
            .collect();
        self.propose_writes("PutKv", judged).await
    }

    pub(super) async fn put_if_absent(&mut self, entries: Vec<Put>) -> Call<Vec<Answer>> {
        let judged = entries
            .into_iter()
            .map(|Put { key, value }| {
                self.admit(&key, Write::PutIfAbsent(&value))?;
                Ok(Command::PutKvIfAbsent { key, value })
            })
            .collect();
        self.propose_writes("PutKvIfAbsent", judged).await
    }

    pub(super) async fn remove(&mut self, keys: Vec<String>) -> Call<Vec<Answer>> {
        let judged = keys
            .into_iter()
            .map(|key| {
                self.admit(&key, Write::Delete)?;
                Ok(Command::DeleteKv { key })
            })
            .collect();
        self.propose_writes("DeleteKv", judged).await
    }

    /// Checks a write against the plugin's prefixes and quota. The error is its answer.
    fn admit(&mut self, key: &str, write: Write<'_>) -> Result<(), Item> {
        let state = &self.view.state;
        self.keys.check(key).map_err(Item::Rejected)?;
        spare_picomq_key(state, key).map_err(Item::Rejected)?;
        let taken = self.quota.take(state, &self.keys.prefixes(), key, write);
        taken.map_err(|reason| {
            let exists = || self.guards.backend.latest().state.kv_get(key).is_some();
            match write {
                Write::PutIfAbsent(_) if exists() => Item::Redundant,
                _ => Item::Rejected(reason),
            }
        })
    }

    async fn propose_writes(
        &mut self,
        command: &'static str,
        judged: Vec<Result<Command, Item>>,
    ) -> Call<Vec<Answer>> {
        let answers = self.propose_judged(command, judged).await?;
        let known = |answer: &Answer| !matches!(answer, Answer::Unknown);
        let all_known = answers.as_ref().is_ok_and(|all| all.iter().all(known));
        let latest = self.guards.backend.latest();
        self.quota.settle(all_known.then_some(&latest.state));
        Ok(answers)
    }

    /// Judge each item by a view that has caught up with the log, and propose
    /// those that pass.
    pub(crate) async fn checked<T>(
        &self,
        command: &'static str,
        items: Vec<T>,
        check: impl Fn(&View, T) -> Result<Command, String> + Send,
    ) -> Call<Vec<Answer>> {
        let guards = self.guards.clone();
        let view = match self
            .tracked(async move {
                guards.authority()?;
                guards.backend.fresh().await
            })
            .await?
        {
            Ok(view) => view,
            Err(error) => return Ok(Err(error)),
        };
        let confirmed = Action::RemoveRecords.check_dialect(&view.state);
        let judged = items
            .into_iter()
            .map(|item| {
                confirmed
                    .clone()
                    .and_then(|()| check(&view, item))
                    .map_err(Item::Rejected)
            })
            .collect();
        self.propose_judged(command, judged).await
    }

    /// Proposes the accepted commands and returns a result for every item, in input order.
    async fn propose_judged(
        &self,
        command: &'static str,
        judged: Vec<Result<Command, Item>>,
    ) -> Call<Vec<Answer>> {
        let mut items: Vec<Option<Item>> = Vec::with_capacity(judged.len());
        let mut commands = Vec::new();
        for judged in judged {
            match judged {
                Ok(command) => {
                    commands.push(command);
                    items.push(None);
                }
                Err(item) => items.push(Some(item)),
            }
        }
        let mut proposed = Vec::new();
        if !commands.is_empty() {
            self.guards
                .append_budgets
                .charge(&self.plugin, &commands)
                .map_err(|detail| Fatal::Limit(LimitName::AppendBytes, detail))?;
            let guards = self.guards.clone();
            let plugin = self.plugin.clone();
            let answers = self
                .tracked(async move { guards.propose_other(&plugin, commands).await })
                .await?;
            match answers {
                Ok(answers) => proposed = answers,
                Err(error) => return Ok(Err(error)),
            }
        }
        let mut proposed = proposed.iter().map(item);
        let items = items
            .into_iter()
            .map(|item| item.or_else(|| proposed.next()).unwrap_or(Item::Unknown))
            .collect();
        Ok(Ok(self.answers(command, items)))
    }
}

/// Released PicoMQ keeps names, tokens and producer state in its keys: no grant reaches them.
fn spare_picomq_key(state: &State, key: &str) -> Result<(), String> {
    if state.dialect().is_prerelease() || !Registry::is_picomq_key(key) {
        return Ok(());
    }
    Err(format!(
        "the key `{}` belongs to PicoMQ and cannot be changed by a job",
        key.escape_debug()
    ))
}
