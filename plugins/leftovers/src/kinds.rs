//! The differences between uploads and versions.

use aedile_plugin::{Answer, CallError, Host, Upload, Version};

/// A page's entries, and the cursor of the next page.
pub type Page<T> = (Vec<T>, Option<String>);

/// An upload or a version.
pub trait Leftover: Sized {
    /// The plural noun for reports.
    const NOUN: &'static str;
    /// The past tense of removing one; also the name of the counter.
    const REMOVED: &'static str;

    /// Lists one page.
    ///
    /// # Errors
    /// Returns the host's error.
    fn scan(
        host: &mut impl Host,
        cursor: Option<&str>,
        limit: u32,
    ) -> Result<Page<Self>, CallError>;

    /// Asks the host to remove these entries.
    ///
    /// # Errors
    /// Returns the host's error.
    fn remove(host: &mut impl Host, items: &[Self]) -> Result<Vec<Answer>, CallError>;

    /// The key in the bucket.
    fn key(&self) -> &str;

    /// Why the host keeps the entry, if it does.
    fn retained(&self) -> Option<&str>;

    /// The size in bytes, if the listing has one.
    fn size(&self) -> Option<u64>;
}

impl Leftover for Upload {
    const NOUN: &'static str = "uploads";
    const REMOVED: &'static str = "aborted";

    fn scan(
        host: &mut impl Host,
        cursor: Option<&str>,
        limit: u32,
    ) -> Result<Page<Self>, CallError> {
        host.scan_uploads(cursor, limit)
            .map(|page| (page.items, page.next))
    }

    fn remove(host: &mut impl Host, items: &[Self]) -> Result<Vec<Answer>, CallError> {
        host.abort_uploads(items)
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn retained(&self) -> Option<&str> {
        self.retained.as_deref()
    }

    fn size(&self) -> Option<u64> {
        None
    }
}

impl Leftover for Version {
    const NOUN: &'static str = "versions";
    const REMOVED: &'static str = "purged";

    fn scan(
        host: &mut impl Host,
        cursor: Option<&str>,
        limit: u32,
    ) -> Result<Page<Self>, CallError> {
        host.scan_versions(cursor, limit)
            .map(|page| (page.items, page.next))
    }

    fn remove(host: &mut impl Host, items: &[Self]) -> Result<Vec<Answer>, CallError> {
        host.purge_versions(items)
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn retained(&self) -> Option<&str> {
        self.retained.as_deref()
    }

    fn size(&self) -> Option<u64> {
        Some(self.size)
    }
}
