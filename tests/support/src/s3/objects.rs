//! The S3 server's object layer, which can reject deletes of chosen keys.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use aedile_clock::SharedClock;
use async_trait::async_trait;
use s3s::dto::{
    BucketVersioningStatus, CopyObjectInput, CopyObjectOutput, DeleteObjectInput,
    DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject, Error,
    GetBucketVersioningInput, GetBucketVersioningOutput, GetObjectInput,
    GetObjectLockConfigurationInput, GetObjectLockConfigurationOutput, GetObjectOutput,
    HeadBucketInput, HeadBucketOutput, HeadObjectInput, HeadObjectOutput, ListObjectsV2Input,
    ListObjectsV2Output, Object, ObjectLockConfiguration, ObjectLockEnabled, PutObjectInput,
    PutObjectOutput,
};
use s3s::{S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use s3s_fs::FileSystem;

use super::{Faults, listing};

pub(super) struct Objects {
    files: FileSystem,
    root: PathBuf,
    faults: Arc<Faults>,
    clock: SharedClock,
}

impl Objects {
    pub(super) fn new(
        files: FileSystem,
        root: &Path,
        faults: Arc<Faults>,
        clock: SharedClock,
    ) -> Self {
        Self {
            files,
            root: root.to_owned(),
            faults,
            clock,
        }
    }
}

/// Deletes keys in one blocking call. `s3s-fs` switches threads for each key, so on a busy
/// machine a bulk delete outlasts the client's timeout.
fn remove_all(bucket: &Path, keys: Vec<String>) -> S3Result<Vec<DeletedObject>> {
    let remove = |key: String| {
        if key.split('/').any(|part| matches!(part, "" | "..")) {
            return Err(s3_error!(InvalidArgument, "the key leaves the bucket"));
        }
        match std::fs::remove_file(bucket.join(&key)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(S3Error::internal_error(error))
            }
            _ => Ok(DeletedObject {
                key: Some(key),
                ..DeletedObject::default()
            }),
        }
    };
    keys.into_iter().map(remove).collect()
}

#[async_trait]
impl S3 for Objects {
    async fn delete_objects(
        &self,
        mut request: S3Request<DeleteObjectsInput>,
    ) -> S3Result<S3Response<DeleteObjectsOutput>> {
        let objects = &mut request.input.delete.objects;
        self.faults.note_bulk(objects.len());
        self.faults
            .note_asked(objects.iter().map(|object| &object.key));
        if self.faults.is_too_long(objects.len()) {
            return Err(s3_error!(MalformedXML, "too many keys"));
        }
        if !self.faults.grants(objects.len(), self.clock.boot()) {
            return Err(s3_error!(SlowDown, "Please reduce your request rate."));
        }
        if objects
            .iter()
            .any(|object| self.faults.is_poison(&object.key))
        {
            return Err(s3_error!(AccessDenied, "one of them may not go"));
        }
        let mut errors = Vec::new();
        objects.retain(|object| {
            let denied = self.faults.denied(&object.key);
            if let Some(code) = denied {
                errors.push(Error {
                    key: Some(object.key.clone()),
                    code: Some(code.to_owned()),
                    message: Some("Access Denied because of object lock".to_owned()),
                    ..Error::default()
                });
            }
            denied.is_none()
        });
        let keys: Vec<String> = objects.drain(..).map(|object| object.key).collect();
        let bucket = self.root.join(&request.input.bucket);
        let deleted = tokio::task::spawn_blocking(move || remove_all(&bucket, keys))
            .await
            .map_err(S3Error::internal_error)??;
        Ok(S3Response::new(DeleteObjectsOutput {
            deleted: Some(deleted),
            errors: (!errors.is_empty()).then_some(errors),
            ..DeleteObjectsOutput::default()
        }))
    }

    async fn delete_object(
        &self,
        request: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        self.faults.note_asked(std::iter::once(&request.input.key));
        if !self.faults.grants(1, self.clock.boot()) {
            return Err(s3_error!(SlowDown, "Please reduce your request rate."));
        }
        if let Some(code) = self.faults.denied(&request.input.key) {
            let code =
                S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InternalError);
            return Err(S3Error::with_message(
                code,
                "Access Denied because of object lock",
            ));
        }
        self.files.delete_object(request).await
    }

    async fn get_object(
        &self,
        request: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        self.files.get_object(request).await
    }

    async fn head_object(
        &self,
        request: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        self.files.head_object(request).await
    }

    async fn get_bucket_versioning(
        &self,
        _: S3Request<GetBucketVersioningInput>,
    ) -> S3Result<S3Response<GetBucketVersioningOutput>> {
        let status = self.faults.versioning();
        Ok(S3Response::new(GetBucketVersioningOutput {
            status: status.map(BucketVersioningStatus::from_static),
            ..GetBucketVersioningOutput::default()
        }))
    }

    async fn get_object_lock_configuration(
        &self,
        _: S3Request<GetObjectLockConfigurationInput>,
    ) -> S3Result<S3Response<GetObjectLockConfigurationOutput>> {
        if !self.faults.object_lock() {
            return Err(s3_error!(
                ObjectLockConfigurationNotFoundError,
                "the bucket has none"
            ));
        }
        Ok(S3Response::new(GetObjectLockConfigurationOutput {
            object_lock_configuration: Some(ObjectLockConfiguration {
                object_lock_enabled: Some(ObjectLockEnabled::from_static("Enabled")),
                rule: None,
            }),
        }))
    }

    async fn head_bucket(
        &self,
        request: S3Request<HeadBucketInput>,
    ) -> S3Result<S3Response<HeadBucketOutput>> {
        self.files.head_bucket(request).await
    }

    async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let input = &request.input;
        let prefix = input.prefix.clone().unwrap_or_default();
        let after = input
            .continuation_token
            .clone()
            .max(input.start_after.clone());
        let most = input.max_keys.and_then(|most| usize::try_from(most).ok());
        let most = most.unwrap_or(1000);
        let bucket = self.root.join(&input.bucket);
        if !bucket.is_dir() {
            return Err(s3_error!(NoSuchBucket));
        }
        let (below, from) = (prefix.clone(), after.clone().unwrap_or_default());
        let page =
            tokio::task::spawn_blocking(move || listing::page(&bucket, &below, &from, most + 1));
        let page = page.await.map_err(S3Error::internal_error)?;
        let mut objects = page.map_err(S3Error::internal_error)?;
        let mut response = S3Response::new(ListObjectsV2Output::default());
        let output = &mut response.output;
        let mut foreign = self.faults.foreign();
        foreign.retain(|key| key.starts_with(&prefix));
        let foreign = foreign.into_iter().map(Some).filter(|key| *key > after);
        objects.extend(foreign.map(|key| Object {
            key,
            size: Some(1),
            last_modified: Some(SystemTime::UNIX_EPOCH.into()),
            ..Object::default()
        }));
        objects.sort_by(|a, b| a.key.cmp(&b.key));
        let more = objects.len() > most;
        objects.truncate(most);
        for object in &mut objects {
            object.key = object.key.as_deref().map(listing::disguise);
        }
        let last = objects.last().and_then(|last| last.key.clone());
        output.is_truncated = Some(more);
        output.next_continuation_token = last.filter(|_| more);
        output.key_count = i32::try_from(objects.len()).ok();
        output.contents = Some(objects);
        Ok(response)
    }

    async fn copy_object(
        &self,
        request: S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        self.files.copy_object(request).await
    }

    async fn put_object(
        &self,
        request: S3Request<PutObjectInput>,
    ) -> S3Result<S3Response<PutObjectOutput>> {
        self.files.put_object(request).await
    }
}
