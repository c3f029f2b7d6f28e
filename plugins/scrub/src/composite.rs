//! Reads the links of a composite, which holds no data itself.
//!
//! It starts with the byte `0x52` and a link count, followed by 14 bytes per link that start
//! with the part's id. All numbers are big-endian.

use aedile_plugin::{Host, HostError, ObjectId};

const HEADER: u32 = 5;
const LINK: u32 = 14;
/// Links per read. They fit the smallest limit on a host call.
const PAGE: u32 = 256;

/// The ids of a composite's parts, or `None` if its link list is damaged or absent.
pub(crate) fn parts(host: &impl Host, id: ObjectId) -> Result<Option<Vec<ObjectId>>, HostError> {
    let header = host.read(id, 0, HEADER)?.unwrap_or_default();
    let &[0x52, a, b, c, d] = &header[..] else {
        return Ok(None);
    };
    let count = u32::from_be_bytes([a, b, c, d]);
    let mut parts = Vec::new();
    for first in (0..count).step_by(PAGE as usize) {
        let offset = u64::from(HEADER) + u64::from(first) * u64::from(LINK);
        let length = (count - first).min(PAGE) * LINK;
        let links = host.read(id, offset, length)?.unwrap_or_default();
        if links.len() != length as usize {
            return Ok(None);
        }
        let (links, _) = links.as_chunks::<{ LINK as usize }>();
        parts.extend(
            links
                .iter()
                .filter_map(|link| Some(u64::from_be_bytes(*link.first_chunk()?))),
        );
    }
    // A part is always older than its composite.
    Ok(parts.iter().all(|&part| part < id).then_some(parts))
}
