//! Size limits for lists returned to a plugin.

use super::abort::AbortReason;
use super::context::Context;
use crate::limits::LimitName;
use crate::wit::HostError;

/// Maximum items per page.
pub(crate) const PAGE: usize = 2000;

/// Bytes budgeted for the result of each list item.
const ITEM_BYTES: usize = 64;

/// Clamps a requested page length.
pub(crate) fn page_len(limit: u32) -> usize {
    usize::try_from(limit).unwrap_or(PAGE).min(PAGE)
}

impl Context {
    /// Truncates a page to the per-call byte limit. `size` returns an item's size in guest
    /// memory; `name` describes an item that exceeds the limit on its own.
    pub(crate) fn page<T>(
        &self,
        mut items: Vec<T>,
        limit: usize,
        size: impl Fn(&T) -> usize,
        name: impl FnOnce(&T) -> String,
    ) -> Result<Vec<T>, AbortReason> {
        let max = self.limits.host_call_bytes;
        items.truncate(limit);
        let mut sum: usize = 0;
        let fits = items
            .iter()
            .take_while(|item| {
                sum = sum.saturating_add(size(item));
                sum <= max
            })
            .count();
        match items.first() {
            // An empty page would signal the end of the list.
            Some(first) if fits == 0 => Err(self.too_large(&name(first), size(first))),
            _ => {
                items.truncate(fits);
                Ok(items)
            }
        }
    }

    /// The abort reason for a value that exceeds the per-call byte limit.
    pub(crate) fn too_large(&self, what: &str, size: usize) -> AbortReason {
        AbortReason::Limit(
            LimitName::HostCallBytes,
            format!(
                "{what} takes {size} bytes; a host call may carry {}",
                self.limits.host_call_bytes
            ),
        )
    }

    /// Checks that the results for `length` items fit in one call.
    pub(crate) fn check_list_len(&self, length: usize) -> Result<(), HostError> {
        let max = self.limits.host_call_bytes / ITEM_BYTES;
        if length > max {
            return Err(HostError::InvalidArgument(format!(
                "the list has {length} items; at most {max} are allowed in one call"
            )));
        }
        Ok(())
    }

    /// Truncates result messages so that together they fit in one call.
    pub(crate) fn truncate_messages<'a>(&self, texts: impl Iterator<Item = &'a mut String>) {
        let mut remaining = self.limits.host_call_bytes / 2;
        for text in texts {
            let max = remaining.min(crate::text::LINE_BYTES);
            if text.len() > max {
                let end = (0..=max).rev().find(|end| text.is_char_boundary(*end));
                text.truncate(end.unwrap_or(0));
            }
            remaining -= text.len();
        }
    }
}
