//! Follows the keys in an AWS profile as they are rotated.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use async_trait::async_trait;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use crate::profile::Profile;

/// How long keys are used before the files are read again.
const REREAD_INTERVAL: Duration = Duration::from_secs(1);

/// Provides the keys that a profile's files hold at the time of a request.
#[derive(Debug)]
pub(crate) struct ProfileKeys {
    profile: Profile,
    clock: SharedClock,
    /// The last complete keys, and when the files were last read.
    current: Mutex<(Arc<AwsCredential>, BootInstant)>,
}

impl ProfileKeys {
    /// Returns `None` if the profile has no complete keys.
    pub(crate) fn new(profile: Profile, clock: &SharedClock) -> Option<Self> {
        Some(Self {
            current: Mutex::new((Arc::new(profile.keys()?), clock.boot())),
            profile,
            clock: clock.clone(),
        })
    }
}

#[async_trait]
impl CredentialProvider for ProfileKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let (keys, read_at) = &mut *current;
        let now = self.clock.boot();
        if now.since(*read_at) >= REREAD_INTERVAL {
            *read_at = now;
            // A file that is missing or incomplete is probably being rewritten.
            if let Some(new) = self.profile.keys().filter(|new| *new != **keys) {
                tracing::info!("the keys in the AWS profile have changed");
                *keys = Arc::new(new);
            }
        }
        Ok(keys.clone())
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::{ManualClock, UnixMillis};

    use super::*;

    #[tokio::test]
    async fn rotated_keys_are_used_and_an_incomplete_file_is_ignored() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |keys: &str| std::fs::write(&file, format!("[default]\n{keys}")).unwrap();
        write("aws_access_key_id = a\naws_secret_access_key = first");
        let variables = [("AWS_SHARED_CREDENTIALS_FILE", file.path().to_str().unwrap())];
        let profile = Profile::select(&variables.into_iter().collect(), None);
        let clock = ManualClock::new(UnixMillis(0));
        let provider = ProfileKeys::new(profile, &(Arc::new(clock.clone()) as _)).unwrap();
        for (keys, expected) in [
            ("aws_access_key_id = b", ("a", "first", None)),
            (
                "aws_access_key_id = b\naws_secret_access_key = second\naws_session_token = t",
                ("b", "second", Some("t")),
            ),
        ] {
            write(keys);
            clock.advance(REREAD_INTERVAL);
            let keys = provider.get_credential().await.unwrap();
            let found = (&*keys.key_id, &*keys.secret_key, keys.token.as_deref());
            assert_eq!(found, expected);
        }
    }
}
