//! The running totals of one category.

use super::CategoryUsage;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) bytes: u64,
    pub(super) objects: u64,
    pub(super) reclaimable_bytes: u64,
    pub(super) reclaimable_objects: u64,
}

impl Tally {
    pub(super) fn add(&mut self, size: u64, reclaimable: bool) {
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(size);
        if reclaimable {
            self.reclaimable_objects += 1;
            self.reclaimable_bytes = self.reclaimable_bytes.saturating_add(size);
        }
    }

    /// An incomplete count of zero is reported as unknown.
    pub(super) fn report(self, complete: bool) -> CategoryUsage {
        let known = |count| (complete || count > 0).then_some(count);
        CategoryUsage {
            bytes: known(self.bytes),
            objects: known(self.objects),
            complete,
            reclaimable_bytes: self.reclaimable_bytes,
            ..CategoryUsage::default()
        }
    }
}
