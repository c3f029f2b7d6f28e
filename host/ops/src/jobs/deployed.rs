//! Finds the jobs in a cluster's revisions. It has no clock or I/O.

use aedile_control as control;
use aedile_control::{Membership, ModuleRef, Record, instance_of};
use aedile_state::State;

/// A job that is deployed, or that a group's file has removed.
#[derive(Debug)]
pub(crate) struct KnownJob {
    pub(crate) name: String,
    /// Its latest revision; `None` if that is unreadable.
    pub(super) latest: Option<Record>,
    pub(super) membership: Membership,
}

impl KnownJob {
    pub(super) fn all(state: &State) -> impl Iterator<Item = Self> {
        let names = control::names(state).into_iter();
        names.filter_map(|name| Self::named(state, name))
    }

    /// A revision that only configures a built-in plugin is no job.
    pub(super) fn named(state: &State, name: String) -> Option<Self> {
        let latest = control::latest(state, &name)?.ok();
        let latest = latest.map(|revision| revision.record);
        let membership = Membership::of(state, &name);
        let is_job = match &latest {
            Some(record) if record.removed => matches!(membership, Membership::Pruned(_)),
            Some(record) => record.module != ModuleRef::Embedded || instance_of(&name).is_some(),
            None => true,
        };
        is_job.then_some(Self {
            name,
            latest,
            membership,
        })
    }

    pub(super) fn is_deployed(&self) -> bool {
        !matches!(self.membership, Membership::Pruned(_))
    }

    /// Whether it is in this group, or was until the group's file removed it.
    pub(super) fn belongs_to(&self, group: Option<&str>) -> bool {
        match &self.membership {
            Membership::Member(own) | Membership::Pruned(own) => Some(own.as_str()) == group,
            Membership::None => false,
        }
    }
}
