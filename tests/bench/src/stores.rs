//! Stores for delete benchmarks: a local directory, and an S3 server on dedicated threads.

use std::path::Path;
use std::time::Duration;

use aedile_storage::{Credentials, Store, StoreOptions, object_key};
use aedile_tests_support::s3::{ACCESS_KEY_ID, S3Server, SECRET_ACCESS_KEY};
use aedile_tests_support::scratch::memory_dir;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::ObjectStore as _;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use tempfile::TempDir;

use crate::Context;

/// The contents of every object.
pub(crate) const BYTES: &[u8] = b"the bytes of an object, more than the last forty-eight of them";

/// A local directory.
pub(crate) struct Files {
    dir: TempDir,
}

impl Files {
    /// Creates a directory that holds these objects.
    pub(crate) fn with(ids: impl Iterator<Item = u64>) -> anyhow::Result<Self> {
        let files = Self { dir: memory_dir()? };
        for id in ids {
            let path = files.path().join(object_key(id));
            if let Some(folder) = path.parent() {
                std::fs::create_dir_all(folder)?;
            }
            std::fs::write(path, BYTES)?;
        }
        Ok(files)
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Replaces an object with a non-empty directory, which `unlink` cannot remove.
    pub(crate) fn undeletable(&self, id: u64) -> anyhow::Result<()> {
        let path = self.path().join(object_key(id));
        std::fs::remove_file(&path)?;
        std::fs::create_dir_all(path.join("inside"))?;
        Ok(())
    }

    pub(crate) fn store(&self, context: &Context) -> anyhow::Result<Store> {
        let uri = format!("-2@file://{}", self.path().display()).parse()?;
        Ok(Store::open(
            &uri,
            StoreOptions::default(),
            context.clock.clone(),
        )?)
    }
}

/// An S3 server.
pub(crate) struct Bucket {
    server: S3Server,
    runtime: Option<tokio::runtime::Runtime>,
}

impl Bucket {
    /// Starts a server with an empty bucket.
    pub(crate) async fn start() -> anyhow::Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()?;
        let server = runtime
            .spawn(S3Server::start_in(memory_dir()?, "bench"))
            .await??;
        Ok(Self {
            server,
            runtime: Some(runtime),
        })
    }

    /// Writes objects directly to disk, then adds `latency` to every request.
    pub(crate) fn fill(
        &self,
        ids: impl Iterator<Item = u64>,
        latency: Duration,
    ) -> anyhow::Result<()> {
        for id in ids {
            self.server.put(&object_key(id), BYTES)?;
        }
        self.server.faults().set_latency(latency);
        Ok(())
    }

    /// Makes the server deny deletes of these objects.
    pub(crate) fn deny(&self, ids: impl Iterator<Item = u64>) {
        self.server.faults().deny(ids.map(object_key));
    }

    /// A plain `object_store` client for the bucket, without Aedile's storage layer.
    pub(crate) fn plain(&self) -> anyhow::Result<AmazonS3> {
        plain(&self.uri())
    }

    pub(crate) fn uri(&self) -> String {
        self.server.uri()
    }

    pub(crate) fn store(&self, context: &Context) -> anyhow::Result<Store> {
        let options = StoreOptions {
            credentials: Some(Credentials {
                access_key_id: ACCESS_KEY_ID.to_owned(),
                secret_access_key: SECRET_ACCESS_KEY.to_owned(),
                session_token: None,
            }),
            ..StoreOptions::default()
        };
        let uri = self.server.uri().parse()?;
        Ok(Store::open(&uri, options, context.clock.clone())?)
    }
}

/// A plain `object_store` client for a storage URI.
pub(crate) fn plain(uri: &str) -> anyhow::Result<AmazonS3> {
    let uri: url::Url = uri.trim_start_matches("-2@").parse()?;
    let mut store = AmazonS3Builder::new()
        .with_bucket_name(uri.host_str().unwrap_or_default())
        .with_access_key_id(ACCESS_KEY_ID)
        .with_secret_access_key(SECRET_ACCESS_KEY)
        .with_allow_http(true);
    for (name, value) in uri.query_pairs() {
        store = match &*name {
            "endpoint" => store.with_endpoint(value),
            "region" => store.with_region(value),
            _ => store,
        };
    }
    Ok(store.build()?)
}

/// Deletes objects in bulk, without per-object outcomes.
pub(crate) async fn delete_all(store: &AmazonS3, ids: &[u64]) -> anyhow::Result<()> {
    let keys: Vec<_> = ids.iter().map(|&id| Ok(object_key(id).into())).collect();
    let deleted = store.delete_stream(futures_util::stream::iter(keys).boxed());
    let deleted: Vec<_> = deleted.try_collect().await?;
    anyhow::ensure!(deleted.len() == ids.len(), "{} were deleted", deleted.len());
    Ok(())
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // This runs inside another runtime, where blocking is not allowed.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
