//! Finds the orphans that a sweep would keep because of their index.

use aedile_control::Uncommitted;
use aedile_control::picomq::uncommitted;
use aedile_control::picomq::uncommitted::{Finding, IndexVerdict};
use aedile_state::ObjectId;

use super::classify::{Class, Classifier, Object};

/// The most indexes that one scan reads, at one request each.
const INSPECTED: usize = 2000;
/// The most objects that the notes name.
const NAMED: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Spared {
    inspected: usize,
    /// Whether some orphans were not read.
    partial: bool,
    /// The last sweep's findings, which stand in for those.
    recorded: Option<Uncommitted>,
    uncommitted: Vec<(ObjectId, Finding)>,
    unread: Vec<(ObjectId, String)>,
}

impl Spared {
    /// Reclassifies the objects that a sweep would keep.
    pub(super) async fn inspect(&mut self, rules: &Classifier, objects: &mut [Object]) {
        let mut orphans: Vec<&mut Object> = objects
            .iter_mut()
            .filter(|object| matches!(object.class, Class::Orphan | Class::Abandoned))
            .collect();
        let rest = orphans.split_off(orphans.len().min(INSPECTED - self.inspected));
        self.inspected += orphans.len();
        self.partial |= !rest.is_empty();
        let listed: Vec<_> = orphans
            .iter()
            .map(|orphan| (orphan.id, Some(orphan.size)))
            .collect();
        let verdicts = uncommitted::inspect(&rules.store, &rules.state, listed).await;
        for (object, (id, verdict)) in orphans.into_iter().zip(verdicts) {
            match verdict {
                IndexVerdict::Uncommitted(finding) => self.uncommitted.push((id, finding)),
                IndexVerdict::Unread(reason) => self.unread.push((id, reason)),
                IndexVerdict::Expendable | IndexVerdict::Absent => continue,
            }
            object.class = Class::Spared;
        }
        let recorded = self
            .recorded
            .get_or_insert_with(|| Uncommitted::read(&rules.state));
        for object in rest {
            if let Some(finding) = recorded.get(object.id) {
                self.uncommitted.push((object.id, finding.clone()));
                object.class = Class::Spared;
            }
        }
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let named = self.uncommitted.iter().take(NAMED);
        let mut notes: Vec<_> = named
            .map(|(id, finding)| format!("object {id} is kept: {finding}"))
            .collect();
        if let more @ 1.. = self.uncommitted.len().saturating_sub(NAMED) {
            notes.push(format!("more objects are kept for such reasons ({more})"));
        }
        if let Some((id, reason)) = self.unread.first() {
            notes.push(format!(
                "orphans that cannot be read are kept ({}); object {id}: {reason}",
                self.unread.len()
            ));
        }
        if self.partial {
            notes.push(format!(
                "only {INSPECTED} orphans were checked for uncommitted records; the sweep checks \
                 each one before it deletes it"
            ));
        }
        notes
    }
}
