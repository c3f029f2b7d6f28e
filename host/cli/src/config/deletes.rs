//! The settings of when, and how fast, objects are deleted.

use std::num::NonZeroU32;
use std::time::Duration;

use aedile_control::{GcOptions, OrphanOptions};

use super::{Config, ConfigError};
use crate::settings::{self, Setting};

impl Config {
    /// Maximum number of objects to delete per second.
    pub(crate) fn delete_rate(&self) -> Result<Option<NonZeroU32>, ConfigError> {
        let Some(text) = self.text(settings::DELETE_RATE) else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(keys @ 1..=1_000_000) => Ok(NonZeroU32::new(keys)),
            _ => Err(self.invalid(
                settings::DELETE_RATE,
                format!(
                    "`{text}` is not a rate from 1 to 1000000 objects per second; leave it \
                     unset for no limit"
                ),
            )),
        }
    }

    /// The undelete window: how long a destroyed object is kept. `None` if it is not set.
    pub(crate) fn min_age(&self) -> Result<Option<Duration>, ConfigError> {
        let longest = Duration::from_secs(365 * 24 * 3600);
        let age = self.duration(settings::MIN_AGE, Duration::ZERO, longest)?;
        if age.is_some_and(|age| !age.is_zero() && age < Duration::from_secs(1)) {
            let reason = "must be 0s or at least 1s".to_owned();
            return Err(self.invalid(settings::MIN_AGE, reason));
        }
        Ok(age)
    }

    /// The options of PicoMQ's garbage collection, except for [`Config::min_age`].
    pub(crate) fn gc(&self) -> Result<GcOptions, ConfigError> {
        let defaults = GcOptions::default();
        Ok(GcOptions {
            orphans: self.orphans()?,
            upload_grace: self
                .grace(settings::UPLOAD_GRACE)?
                .unwrap_or(defaults.upload_grace),
            version_grace: self.grace(settings::VERSION_GRACE)?,
            wal_version_grace: self.grace(settings::WAL_VERSION_GRACE)?,
            // An explicit window, even of zero, replaces the trash.
            trash: self.text(settings::MIN_AGE).map(|_| Duration::ZERO),
            ..defaults
        })
    }

    /// Options of the orphan sweep.
    pub(crate) fn orphans(&self) -> Result<OrphanOptions, ConfigError> {
        let defaults = OrphanOptions::default();
        let grace = self.duration(
            settings::ORPHAN_GRACE,
            Duration::ZERO,
            OrphanOptions::LONGEST_GRACE,
        )?;
        if let Some(grace) = grace.filter(|grace| *grace < OrphanOptions::SHORTEST_GRACE)
            && !grace.is_zero()
        {
            return Err(self.invalid(
                settings::ORPHAN_GRACE,
                format!(
                    "`{}` is too short: use 0s or at least {}",
                    humantime::format_duration(grace),
                    humantime::format_duration(OrphanOptions::SHORTEST_GRACE)
                ),
            ));
        }
        Ok(OrphanOptions {
            grace: grace.unwrap_or(defaults.grace),
            breaker_count: self
                .count(settings::ORPHAN_BREAKER_COUNT, 0, u64::MAX)?
                .unwrap_or(defaults.breaker_count),
            breaker_percent: self
                .count(settings::ORPHAN_BREAKER_PERCENT, 0, 100)?
                .unwrap_or(defaults.breaker_percent),
        })
    }

    /// The grace period of uploads or versions. Zero is refused because it could mean "off".
    pub(crate) fn grace(&self, setting: Setting) -> Result<Option<Duration>, ConfigError> {
        let ten_years = Duration::from_hours(87_660);
        self.duration(setting, Duration::from_secs(1), ten_years)
    }
}
