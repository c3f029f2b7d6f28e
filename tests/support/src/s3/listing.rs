//! One page of a bucket's keys. `s3s-fs` reads every object for every page, which
//! takes seconds in a large bucket.

use std::io;
use std::path::Path;

use hyper::Response;
use hyper::header::CONTENT_LENGTH;
use s3s::Body;
use s3s::dto::Object;

/// Up to `most` objects below `bucket` whose keys start with `prefix` and follow
/// `after`, in key order.
pub(super) fn page(
    bucket: &Path,
    prefix: &str,
    after: &str,
    most: usize,
) -> io::Result<Vec<Object>> {
    let mut objects = Vec::new();
    let mut pending = children(bucket, "")?;
    while objects.len() < most
        && let Some(key) = pending.pop()
    {
        let leads_to = |other: &str| key.ends_with('/') && other.starts_with(&key);
        let wanted =
            (key.starts_with(prefix) || leads_to(prefix)) && (*key > *after || leads_to(after));
        if !wanted {
            continue;
        }
        let read = if key.ends_with('/') {
            children(bucket, &key).map(|found| pending.extend(found))
        } else {
            object(bucket, key).map(|found| objects.push(found))
        };
        match read {
            // The entry was deleted during the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    Ok(objects)
}

/// The keys in a directory, in descending order. Subdirectories end with a slash.
fn children(bucket: &Path, folder: &str) -> io::Result<Vec<String>> {
    let mut keys = Vec::new();
    for entry in std::fs::read_dir(bucket.join(folder))? {
        let entry = entry?;
        let slash = if entry.file_type()?.is_dir() { "/" } else { "" };
        keys.push(format!(
            "{folder}{}{slash}",
            entry.file_name().to_string_lossy()
        ));
    }
    keys.sort_unstable_by(|a, b| b.cmp(a));
    Ok(keys)
}

fn object(bucket: &Path, key: String) -> io::Result<Object> {
    let metadata = std::fs::metadata(bucket.join(&key))?;
    Ok(Object {
        key: Some(key),
        size: i64::try_from(metadata.len()).ok(),
        last_modified: Some(metadata.modified()?.into()),
        ..Object::default()
    })
}

/// The symbols for the control characters start here.
const CONTROL_PICTURES: u32 = 0x2400;

/// A key with symbols for its control characters. `s3s` refuses to write those, although services do.
pub(super) fn disguise(key: &str) -> String {
    let symbol = |letter| match letter {
        '\t' | '\n' | '\r' | ' '.. => Some(letter),
        control => char::from_u32(CONTROL_PICTURES + u32::from(control)),
    };
    key.chars().filter_map(symbol).collect()
}

/// Undoes [`disguise`] in a whole response.
pub(super) async fn reveal(response: Response<Body>) -> Result<Response<Body>, s3s::StdError> {
    let (mut parts, mut body) = response.into_parts();
    let bytes = body.store_all_limited(usize::MAX).await?;
    let original = |letter| match u32::from(letter).checked_sub(CONTROL_PICTURES) {
        Some(code @ ..0x20) => char::from_u32(code),
        _ => Some(letter),
    };
    let text: String = str::from_utf8(&bytes)?
        .chars()
        .filter_map(original)
        .collect();
    parts.headers.remove(CONTENT_LENGTH);
    Ok(Response::from_parts(parts, Body::from(text)))
}
