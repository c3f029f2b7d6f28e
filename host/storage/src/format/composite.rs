//! Parses composite objects, which link to other objects instead of holding data.
//!
//! The format is big-endian: `0x52`, a link count, 14 bytes per link, the links' block
//! indexes, and a 48-byte footer. The footer starts with the position and size of the
//! indexes and ends with a magic number. A data object's magic number is one less.

use crate::Composite;

/// Length of the footer, in bytes.
pub(crate) const FOOTER: u64 = 48;

pub(crate) const MAGIC: u64 = 0x88E2_41B7_85F4_CFF8;
pub(crate) const DATA_MAGIC: u64 = 0x88E2_41B7_85F4_CFF7;
const FIRST_BYTE: u8 = 0x52;
/// Length of the header before the links, in bytes.
pub(crate) const PREFIX: u64 = 5;
const LINK: u64 = 14;

/// The kind of object that a footer indicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Footer {
    /// A data object.
    Plain,
    /// No known magic number. [`detect_truncation`] decides from the header.
    Unknown,
    /// A composite whose header and links occupy this many bytes.
    LinkList(u64),
    /// A composite with an invalid footer.
    Bad(String),
}

/// Classifies an object by its last bytes and size. `max_bytes` limits the link list, in
/// bytes.
pub(crate) fn footer(tail: &[u8], size: u64, max_bytes: u64) -> Footer {
    let Some((rest, magic)) = tail.split_last_chunk::<8>() else {
        return Footer::Unknown;
    };
    match u64::from_be_bytes(*magic) {
        MAGIC => {}
        DATA_MAGIC => return Footer::Plain,
        _ => return Footer::Unknown,
    }
    let fields = rest.split_first_chunk::<8>().and_then(|(position, rest)| {
        let (length, _) = rest.split_first_chunk::<4>()?;
        Some((u64::from_be_bytes(*position), u32::from_be_bytes(*length)))
    });
    let (Some((position, length)), FOOTER) = (fields, tail.len() as u64) else {
        return Footer::Bad(format!(
            "a composite of {size} bytes is shorter than its footer"
        ));
    };
    let end = position
        .checked_add(u64::from(length))
        .and_then(|end| end.checked_add(FOOTER));
    if end != Some(size) {
        return Footer::Bad(format!(
            "its footer puts {length} bytes of index at {position}, which does not fit its {size} bytes"
        ));
    }
    if position < PREFIX || !(position - PREFIX).is_multiple_of(LINK) {
        return Footer::Bad(format!(
            "its link list of {position} bytes is not a whole number of links"
        ));
    }
    if position > max_bytes {
        return Footer::Bad(format!(
            "its link list of {position} bytes is longer than the allowed {max_bytes}"
        ));
    }
    Footer::LinkList(position)
}

/// Detects a composite that has lost its footer: the header is valid and its links fit in
/// `max_bytes` bytes. Returns a description of the damage.
pub(crate) fn detect_truncation(head: &[u8], size: u64, max_bytes: u64) -> Option<String> {
    let (first, rest) = head.split_first()?;
    let (count, _) = rest.split_first_chunk::<4>()?;
    let count = u64::from(u32::from_be_bytes(*count));
    let allowed = 1..=max_bytes.saturating_sub(PREFIX) / LINK;
    (*first == FIRST_BYTE && allowed.contains(&count))
        .then(|| format!("composite with {count} links is truncated after {size} bytes"))
}

/// Parses the link list. `expected` is its length according to the footer.
pub(crate) fn links(list: &[u8], expected: u64) -> Composite {
    if list.len() as u64 != expected {
        return Composite::Unreadable(format!(
            "its link list ends after {} of {expected} bytes",
            list.len()
        ));
    }
    let Some((first, rest)) = list.split_first() else {
        return Composite::Unreadable("its link list is empty".into());
    };
    if *first != FIRST_BYTE {
        return Composite::Unreadable(format!(
            "it begins with {first:#04x}, not {FIRST_BYTE:#04x}"
        ));
    }
    let Some((count, entries)) = rest.split_first_chunk::<4>() else {
        return Composite::Unreadable("its link count is truncated".into());
    };
    let count = u64::from(u32::from_be_bytes(*count));
    if entries.len() as u64 != count * LINK {
        return Composite::Unreadable(format!(
            "its header declares {count} links, but its link list holds {}",
            entries.len() as u64 / LINK
        ));
    }
    let (links, _) = entries.as_chunks::<{ LINK as usize }>();
    let ids = links
        .iter()
        .filter_map(|entry| entry.first_chunk::<8>())
        .map(|id| u64::from_be_bytes(*id));
    Composite::Links(ids.collect())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    const LONGEST: u64 = 1 << 20;

    pub(crate) fn object(ids: &[u64], index: usize) -> Vec<u8> {
        let mut bytes = vec![FIRST_BYTE];
        bytes.extend_from_slice(&u32::try_from(ids.len()).unwrap().to_be_bytes());
        for id in ids {
            bytes.extend_from_slice(&id.to_be_bytes());
            bytes.extend_from_slice(&[0; 6]);
        }
        let position = bytes.len() as u64;
        bytes.extend(std::iter::repeat_n(7, index));
        bytes.extend_from_slice(&position.to_be_bytes());
        bytes.extend_from_slice(&u32::try_from(index).unwrap().to_be_bytes());
        bytes.extend_from_slice(&[0; 28]);
        bytes.extend_from_slice(&MAGIC.to_be_bytes());
        bytes
    }

    fn read(bytes: &[u8]) -> Composite {
        let tail = &bytes[bytes.len().saturating_sub(FOOTER as usize)..];
        match footer(tail, bytes.len() as u64, LONGEST) {
            Footer::Plain => Composite::Plain,
            Footer::Unknown => match detect_truncation(bytes, bytes.len() as u64, LONGEST) {
                Some(reason) => Composite::Unreadable(reason),
                None => Composite::Plain,
            },
            Footer::Bad(reason) => Composite::Unreadable(reason),
            Footer::LinkList(length) => {
                let end = usize::try_from(length).unwrap().min(bytes.len());
                links(&bytes[..end], length)
            }
        }
    }

    #[test]
    fn links_are_read_in_order() {
        assert_eq!(
            read(&object(&[17, 18, u64::MAX], 108)),
            Composite::Links(vec![17, 18, u64::MAX])
        );
        assert_eq!(read(&object(&[], 0)), Composite::Links(vec![]));
    }

    #[test]
    fn what_neither_begins_nor_ends_as_a_composite_is_plain() {
        let mut data = object(&[1, 2, 3], 10);
        let end = data.len();
        data[end - 8..].copy_from_slice(&DATA_MAGIC.to_be_bytes());
        for bytes in [&b""[..], b"R", &[0; 47], &[0x52; 400], b"R\0\0\0\0", &data] {
            assert_eq!(read(bytes), Composite::Plain);
        }
    }

    #[test]
    fn truncated_composite_is_reported() {
        let good = object(&[1, 2, 3], 10);
        for end in PREFIX as usize..good.len() {
            assert!(
                matches!(read(&good[..end]), Composite::Unreadable(_)),
                "{end} bytes"
            );
        }
    }

    #[test]
    fn damage_is_reported() {
        let good = object(&[1, 2, 3], 10);
        let change = |at: usize, byte: u8| {
            let mut bytes = good.clone();
            bytes[at] = byte;
            read(&bytes)
        };
        let end = good.len();
        for damaged in [
            change(0, 0x5a),
            change(4, 2),
            change(1, 0xff),
            change(end - 41, 0),
            change(end - 48, 0xff),
            change(end - 37, 9),
            read(&good[1..]),
            read(&good[end - 8..]),
            read(&good[end - 47..]),
        ] {
            assert!(matches!(damaged, Composite::Unreadable(_)), "{damaged:?}");
        }
    }

    #[test]
    fn half_a_link_is_refused_before_it_is_read() {
        let mut bytes = vec![FIRST_BYTE; (PREFIX + LINK / 2) as usize];
        let position = bytes.len() as u64;
        bytes.extend_from_slice(&position.to_be_bytes());
        bytes.extend_from_slice(&[0; 32]);
        bytes.extend_from_slice(&MAGIC.to_be_bytes());
        let tail = &bytes[position as usize..];
        assert!(matches!(
            footer(tail, bytes.len() as u64, LONGEST),
            Footer::Bad(reason) if reason.contains("not a whole number")
        ));
    }

    #[test]
    fn what_begins_with_more_links_than_fit_is_no_composite() {
        let begins = |links: u32| {
            let mut head = vec![FIRST_BYTE];
            head.extend_from_slice(&links.to_be_bytes());
            detect_truncation(&head, 100, PREFIX + 4 * LINK).is_some()
        };
        assert!(!begins(0) && begins(1) && begins(4) && !begins(5));
    }

    #[test]
    fn a_long_link_list_is_refused_before_it_is_read() {
        let ids: Vec<u64> = (0..10).collect();
        let bytes = object(&ids, 0);
        let tail = &bytes[bytes.len() - 48..];
        assert!(matches!(
            footer(tail, bytes.len() as u64, 144),
            Footer::Bad(_)
        ));
        assert_eq!(footer(tail, bytes.len() as u64, 145), Footer::LinkList(145));
    }

    proptest::proptest! {
        #[test]
        fn any_links_survive(ids: Vec<u64>, index in 0_usize..64) {
            assert_eq!(read(&object(&ids, index)), Composite::Links(ids));
        }

        #[test]
        fn no_bytes_panic(bytes: Vec<u8>, position: u64, length: u32) {
            let _ = read(&bytes);
            let mut ended = bytes;
            ended.extend_from_slice(&position.to_be_bytes());
            ended.extend_from_slice(&length.to_be_bytes());
            ended.extend_from_slice(&[0; 28]);
            ended.extend_from_slice(&MAGIC.to_be_bytes());
            let _ = read(&ended);
        }
    }
}
