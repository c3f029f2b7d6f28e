//! A name for a store that does not depend on how its URI is spelled.

use crate::store::{Backend, on_file};
use crate::{StorageError, Store};

impl Store {
    /// The canonical path of the directory, or the bucket and its service. Sends
    /// no request and contains no credentials. Databases keep this text to
    /// recognise their store, so its format must not change.
    ///
    /// # Errors
    /// The directory is gone, or another has taken its place.
    pub async fn identity(&self) -> Result<String, StorageError> {
        match self.backend() {
            Backend::S3(store) => Ok(bucket_identity(store.bucket(), store.endpoint())),
            Backend::File(store) => {
                on_file(store, |store| {
                    store.check()?;
                    match store.path().canonicalize() {
                        Ok(path) => Ok(format!("file://{}", path.display())),
                        Err(error) => Err(StorageError::Failed {
                            place: format!("directory {}", store.path().display()),
                            reason: error.to_string(),
                        }),
                    }
                })
                .await
            }
        }
    }
}

fn bucket_identity(bucket: &str, endpoint: &str) -> String {
    let url = url::Url::parse(endpoint).ok();
    let host = url.as_ref().and_then(url::Url::host_str);
    // All AWS endpoints share one namespace of buckets.
    let Some(host) = host.filter(|host| !host.ends_with(".amazonaws.com")) else {
        return format!("s3://{bucket}");
    };
    let host = host.strip_prefix(&format!("{bucket}.")).unwrap_or(host);
    match url.as_ref().and_then(url::Url::port) {
        Some(port) => format!("s3://{bucket} at {host}:{port}"),
        None => format!("s3://{bucket} at {host}"),
    }
}

#[cfg(test)]
mod tests {
    use super::bucket_identity;

    #[test]
    fn spellings_of_one_bucket_have_one_identity() {
        for (endpoint, identity) in [
            ("https://s3.eu-west-1.amazonaws.com", "s3://data"),
            ("https://data.s3.amazonaws.com/", "s3://data"),
            ("http://minio:9000", "s3://data at minio:9000"),
            (
                "http://user:secret@data.minio:9000/",
                "s3://data at minio:9000",
            ),
            ("https://Minio:443/data", "s3://data at minio"),
        ] {
            assert_eq!(bucket_identity("data", endpoint), identity, "{endpoint}");
        }
    }
}
