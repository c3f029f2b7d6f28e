//! The test host's stream names, files, HTTP peer, uploads and versions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::state::page;
use super::{Host, Model};
use crate::{
    Answer, BucketEntry, CallError, Copied, ErrorKind, Extent, HttpOptions, Job, JobHealth, NodeId,
    ObjectId, ReclaimedParts, Request, Response, State, StreamDescription, StreamEnd, StreamId,
    StreamRecord, StreamUsage, Upload, Version,
};

/// The data behind the functions that fail with a [`CallError`]. See [`Host::external`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct External {
    /// Stream names.
    pub names: BTreeMap<StreamId, String>,
    /// Each stream's records, by ascending offset. Those past its end offset in the state stand for
    /// the write-ahead log.
    pub records: BTreeMap<StreamId, Vec<StreamRecord>>,
    /// The prefixes of the `records.append` grants. The default allows every name.
    pub append_prefixes: Option<Vec<String>>,
    /// How many of the next appends take effect, but report an unknown outcome.
    pub unconfirmed_appends: usize,
    pub(super) settings: BTreeMap<String, StreamDescription>,
    /// The nodes that are not live.
    pub fenced: BTreeSet<NodeId>,
    /// Each stream's extents in multi-stream objects.
    pub shares: BTreeMap<StreamId, Vec<Extent>>,
    /// The objects that each composite links.
    pub parts: BTreeMap<ObjectId, Vec<ObjectId>>,
    /// The plugin's files. A copied object has the key `<folder>/<id>`.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The HTTP requests sent so far.
    pub requests: Vec<Request>,
    /// The options of those that `http_exchange` sent.
    pub http_options: Vec<HttpOptions>,
    /// Responses for the next requests. After these, each gets an empty 200 response. They are
    /// final: no redirect is followed, and no body is decompressed.
    pub responses: VecDeque<Response>,
    /// The secrets that are listed for the plugin, by name.
    pub secrets: BTreeMap<String, String>,
    /// The health of the cluster's jobs, in any order.
    pub jobs: Vec<JobHealth>,
    /// Results for the next calls of `reclaim_parts`. After these, it finds nothing.
    pub reclaimed_parts: VecDeque<ReclaimedParts>,
    /// Incomplete multipart uploads.
    pub uploads: Vec<Upload>,
    /// Noncurrent versions.
    pub versions: Vec<Version>,
    /// Errors for the next calls, which then have no effect.
    pub errors: VecDeque<CallError>,
}

impl External {
    /// The streams of `state` that have this name.
    pub(super) fn partitions(&self, state: &Model, name: &str) -> Vec<StreamId> {
        let ids = state.streams.keys().copied();
        ids.filter(|id| self.names.get(id).is_some_and(|own| own == name))
            .collect()
    }

    pub(super) fn respond(&mut self, request: &Request) -> Response {
        self.requests.push(request.clone());
        self.responses.pop_front().unwrap_or(Response {
            status: 200,
            headers: Vec::new(),
            body: Vec::new(),
        })
    }

    pub(super) fn compose(&mut self, sources: &[String], target: &str) -> Result<u64, CallError> {
        let mut bytes = Vec::new();
        for source in sources {
            bytes.extend(self.files.get(source).ok_or_else(|| not_found(source))?);
        }
        let size = bytes.len() as u64;
        self.files.insert(target.to_owned(), bytes);
        Ok(size)
    }

    pub(super) fn copy(&mut self, source: &str, target: &str) -> Result<(), CallError> {
        let bytes = self.files.get(source).ok_or_else(|| not_found(source))?;
        self.files.insert(target.to_owned(), bytes.clone());
        Ok(())
    }
}

/// Applies the real host's rules for the key of a file.
fn check_key(key: &str) -> Result<(), CallError> {
    if key.len() > 512 || key.split('/').any(|segment| segment.len() > 255) {
        let message = "a key may have 512 bytes, and each segment 255";
        return Err(CallError::new(ErrorKind::InvalidArgument, message));
    }
    let decoded = key
        .to_ascii_lowercase()
        .replace("%2e", ".")
        .replace("%2f", "/")
        .replace("%5c", "/");
    let is_reserved = |segment: &str| matches!(segment.trim(), "." | ".." | ".aedile-staging");
    if key.contains(|c: char| c.is_control() || matches!(c, '\\' | '\u{fffe}' | '\u{ffff}'))
        || key.split('/').any(str::is_empty)
        || decoded.split('/').any(is_reserved)
    {
        let message = format!("key {key:?} is outside the plugin's prefix");
        return Err(CallError::new(ErrorKind::KeyOutsidePrefix, message));
    }
    Ok(())
}

pub(super) fn not_found(what: &str) -> CallError {
    CallError::new(ErrorKind::NotFound, format!("{what} does not exist"))
}

impl Host {
    /// Stream names, files, HTTP traffic, secrets, the health of jobs, uploads and versions, for a
    /// test to set and inspect.
    pub fn external(&mut self) -> &mut External {
        self.external.get_mut()
    }

    /// Returns the next scripted error, if any.
    pub(super) fn check(&self) -> Result<(), CallError> {
        self.external
            .borrow_mut()
            .errors
            .pop_front()
            .map_or(Ok(()), Err)
    }

    /// Like [`Host::check`], and also rejects keys that could leave the plugin's prefix.
    pub(super) fn check_keys(&self, keys: &[&str]) -> Result<(), CallError> {
        self.check()?;
        keys.iter().copied().try_for_each(check_key)
    }

    pub(super) fn extents(&self, id: StreamId) -> Vec<Extent> {
        let own = self
            .view
            .stream_objects
            .range((id, 0, 0)..=(id, u64::MAX, u64::MAX));
        let mut extents = self
            .external
            .borrow()
            .shares
            .get(&id)
            .cloned()
            .unwrap_or_default();
        extents.extend(own.map(|(_, object)| Extent {
            id: object.id,
            start_offset: object.start_offset,
            end_offset: object.end_offset,
            bytes: object.size,
            shared: false,
            estimated: false,
        }));
        extents.sort_by_key(|extent| extent.id);
        extents
    }

    pub(super) fn readable_bytes(&self, id: StreamId) -> u64 {
        let start = self
            .view
            .streams
            .get(&id)
            .map_or(0, |stream| stream.start_offset);
        let readable = |extent: &Extent| {
            let length = extent.end_offset.saturating_sub(extent.start_offset).max(1);
            let left = extent.end_offset.saturating_sub(start).min(length);
            (u128::from(extent.bytes) * u128::from(left) / u128::from(length)) as u64
        };
        self.extents(id).iter().map(readable).sum()
    }

    /// Whether `name` exists, and has other streams or end offsets than these.
    pub(super) fn has_other_ends(&self, name: &str, ends: &[StreamEnd]) -> bool {
        let external = self.external.borrow();
        let streams = external.names.iter().filter(|(_, own)| *own == name);
        let actual: BTreeSet<_> = streams
            .filter_map(|(&id, _)| Some((id, self.read_page(id, 0, 0).ok()?.end_offset)))
            .collect();
        !actual.is_empty() && actual != ends.iter().map(|end| (end.id, end.end_offset)).collect()
    }

    pub(super) fn usage(
        &self,
        after: Option<StreamId>,
        limit: u32,
    ) -> Result<Vec<StreamUsage>, CallError> {
        self.check()?;
        let usage = |id| {
            let extents = self.extents(id);
            let shared = extents.iter().filter(|extent| extent.shared);
            let committed = |extent: &Extent| {
                let own = self
                    .view
                    .stream_objects
                    .get(&(id, extent.start_offset, extent.id));
                own.map(|object| object.committed)
                    .or_else(|| Some(self.object(extent.id)?.committed))
            };
            StreamUsage {
                id,
                name: self.external.borrow().names.get(&id).cloned(),
                bytes: extents.iter().map(|extent| extent.bytes).sum(),
                shared_bytes: shared.map(|extent| extent.bytes).sum(),
                objects: extents.len() as u64,
                estimated: extents.iter().any(|extent| extent.estimated),
                last_committed: extents.iter().filter_map(committed).max(),
            }
        };
        Ok(self
            .streams(after, limit)
            .iter()
            .map(|stream| usage(stream.id))
            .collect())
    }

    pub(super) fn entries(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: u32,
    ) -> Result<Vec<BucketEntry>, CallError> {
        self.check()?;
        // A prefix may be empty or end in a slash, which a key may not.
        check_key(prefix).or_else(|_| check_key(&format!("{prefix}x")))?;
        let external = self.external.borrow();
        let entries = external
            .files
            .iter()
            .filter(|(key, _)| key.starts_with(prefix) && Some(key.as_str()) > after)
            .map(|(key, bytes)| BucketEntry {
                key: key.clone(),
                size: bytes.len() as u64,
                modified: self.now(),
            });
        Ok(entries.take(page(limit)).collect())
    }

    pub(super) fn copy_object(&mut self, id: ObjectId, folder: &str) -> Result<Copied, CallError> {
        let External { parts, files, .. } = self.external.get_mut();
        let mut copied = Copied {
            objects: 0,
            bytes: 0,
        };
        for id in parts.get(&id).into_iter().flatten().chain([&id]) {
            let bytes = self
                .stored
                .get(id)
                .ok_or_else(|| not_found(&format!("object {id}")))?;
            if files
                .insert(format!("{folder}/{id}"), bytes.clone())
                .is_none()
            {
                copied.objects += 1;
                copied.bytes += bytes.len() as u64;
            }
        }
        Ok(copied)
    }
}

/// An upload or a version.
pub(super) trait Leftover: Clone {
    /// Identifies the item, and stays valid as a cursor after the item is removed.
    fn cursor(&self) -> String;
    fn retained(&self) -> Option<String>;
}

impl Leftover for Upload {
    fn cursor(&self) -> String {
        format!("{} {}", self.key, self.id)
    }
    fn retained(&self) -> Option<String> {
        self.retained.clone()
    }
}

impl Leftover for Version {
    fn cursor(&self) -> String {
        format!("{} {}", self.key, self.id)
    }
    fn retained(&self) -> Option<String> {
        self.retained.clone()
    }
}

/// One page, and the cursor of the next.
pub(super) fn scan<T: Leftover>(
    all: &[T],
    cursor: Option<&str>,
    limit: u32,
) -> (Vec<T>, Option<String>) {
    let limit = limit.clamp(1, 1000) as usize;
    let mut items = all.to_vec();
    items.retain(|item| Some(item.cursor().as_str()) > cursor);
    items.sort_by_cached_key(T::cursor);
    let next = (items.len() > limit).then(|| items[limit - 1].cursor());
    items.truncate(limit);
    (items, next)
}

pub(super) fn remove<T: Leftover>(all: &mut Vec<T>, item: &T) -> Answer {
    let Some(at) = all.iter().position(|own| own.cursor() == item.cursor()) else {
        return Answer::Redundant;
    };
    if let Some(reason) = all[at].retained() {
        return Answer::Rejected(reason);
    }
    all.remove(at);
    Answer::Applied
}
