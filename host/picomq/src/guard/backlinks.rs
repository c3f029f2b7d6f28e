//! A compact index from parts to the composites that link them.

use std::collections::BTreeMap;

use aedile_state::ObjectId;

/// The number of consecutive part ids that share a group.
const GROUP: u64 = 1024;

/// A part's position in its group, and a composite. The id is big-endian bytes, which sort as
/// numbers do and need no padding.
type Link = (u16, [u8; 8]);

/// Ten bytes per link, where a B-tree of pairs takes about 35.
#[derive(Debug, Default)]
pub(super) struct Backlinks(BTreeMap<u64, Vec<Link>>);

fn locate(part: ObjectId, composite: ObjectId) -> (u64, Link) {
    (
        part.0 / GROUP,
        ((part.0 % GROUP) as u16, composite.0.to_be_bytes()),
    )
}

impl Backlinks {
    pub(super) fn insert(&mut self, part: ObjectId, composite: ObjectId) {
        let (group, link) = locate(part, composite);
        let links = self.0.entry(group).or_default();
        if let Err(at) = links.binary_search(&link) {
            links.insert(at, link);
        }
    }

    pub(super) fn remove(&mut self, part: ObjectId, composite: ObjectId) {
        let (group, link) = locate(part, composite);
        if let Some(links) = self.0.get_mut(&group)
            && let Ok(at) = links.binary_search(&link)
        {
            links.remove(at);
            if links.is_empty() {
                self.0.remove(&group);
            }
        }
    }

    /// The composites that link a part, oldest first.
    pub(super) fn of(&self, part: ObjectId) -> impl DoubleEndedIterator<Item = ObjectId> + '_ {
        let (group, (position, _)) = locate(part, ObjectId(0));
        let links = self.0.get(&group).map_or(&[][..], Vec::as_slice);
        let start = links.partition_point(|link| link.0 < position);
        let end = links.partition_point(|link| link.0 <= position);
        links[start..end]
            .iter()
            .map(|link| ObjectId(u64::from_be_bytes(link.1)))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use aedile_control::model::entropy::mix;

    use super::*;

    #[test]
    fn it_agrees_with_a_set_of_pairs() {
        let ids = [0, 1, 255, 256, GROUP - 1, GROUP, GROUP + 1, u64::MAX].map(ObjectId);
        let mut index = Backlinks::default();
        let mut model = BTreeSet::new();
        for random in (0..2000).map(mix) {
            let [part, composite] =
                [random, random >> 8].map(|bits| ids[bits as usize % ids.len()]);
            if random & (1 << 20) == 0 {
                index.insert(part, composite);
                model.insert((part, composite));
            } else {
                index.remove(part, composite);
                model.remove(&(part, composite));
            }
            let pairs = ids
                .iter()
                .flat_map(|&part| index.of(part).map(move |composite| (part, composite)));
            assert!(pairs.eq(model.iter().copied()));
        }
    }
}
