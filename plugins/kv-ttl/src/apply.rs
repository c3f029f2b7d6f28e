//! Carries out a plan.

use aedile_plugin::{Answer, Failure, Host, HostError, Put};

use crate::plan::Plan;

/// Item and byte limits per host call. The host accepts 1 MiB.
const ITEMS: usize = 500;
const BYTES: usize = 256 * 1024;

/// The result of applying a plan.
#[derive(Debug, Default)]
pub(crate) struct Done {
    /// Keys deleted.
    pub(crate) deleted: u64,
    /// Keys and entries that the host refused to write.
    pub(crate) failed: u64,
    refusal: Option<String>,
}

/// Sends the commands of a plan.
///
/// A key's tracking entry is deleted before the key. If the second delete is lost, the
/// key's TTL merely restarts. In the opposite order, a key recreated in between would
/// inherit the old timestamp and expire immediately.
pub(crate) fn apply(host: &mut impl Host, plan: &Plan) -> Result<Done, Failure> {
    let mut done = Done::default();
    for batch in batches(&plan.expire, |(key, entry)| key.len() + entry.len()) {
        let entries = batch.iter().map(|(_, entry)| entry.clone());
        let keys = batch.iter().map(|(key, _)| key.clone());
        let both: Vec<_> = entries.chain(keys).collect();
        let answers = host.delete_kv(&both)?;
        done.deleted += done.take(answers.into_iter().skip(batch.len()));
    }
    let kept = done.refusal.take();
    forget(host, &plan.forget, &mut done)?;
    for batch in batches(&plan.puts, Put::len) {
        let answers = host.put_kv(batch)?;
        done.take(answers);
    }
    if done.failed > 0
        && let Some(resume) = &plan.resume
    {
        let answers = host.put_kv(std::slice::from_ref(resume))?;
        done.take(answers);
    }
    match kept {
        Some(refusal) if done.deleted == 0 => return Err(Failure::Reject(refusal)),
        Some(refusal) => host.warn(&refusal),
        None => {}
    }
    if let Some(refusal) = done.refusal.take() {
        host.warn(&refusal);
    }
    Ok(done)
}

fn forget(host: &mut impl Host, keys: &[String], done: &mut Done) -> Result<(), HostError> {
    for batch in batches(keys, String::len) {
        let answers = host.delete_kv(batch)?;
        done.take(answers);
    }
    Ok(())
}

impl Done {
    /// Records the answers and returns how many succeeded. An unknown result counts as
    /// neither success nor failure; the next tick reads the resulting state.
    fn take(&mut self, answers: impl IntoIterator<Item = Answer>) -> u64 {
        let mut good = 0;
        for answer in answers {
            match answer {
                Answer::Applied | Answer::Redundant => good += 1,
                Answer::Unknown => {}
                Answer::Rejected(rule) => {
                    self.failed += 1;
                    self.refusal.get_or_insert(rule);
                }
            }
        }
        good
    }
}

/// Splits a list into batches that each fit in one call.
fn batches<T>(items: &[T], size: impl Fn(&T) -> usize) -> Vec<&[T]> {
    let mut batches = Vec::new();
    let (mut from, mut bytes) = (0, 0);
    for (at, item) in items.iter().enumerate() {
        if at > from && (at - from == ITEMS || bytes + size(item) > BYTES) {
            batches.push(&items[from..at]);
            (from, bytes) = (at, 0);
        }
        bytes += size(item);
    }
    if from < items.len() {
        batches.push(&items[from..]);
    }
    batches
}

/// The size of an entry to write.
trait Length {
    fn len(&self) -> usize;
}

impl Length for Put {
    fn len(&self) -> usize {
        self.key.len() + self.value.len()
    }
}
