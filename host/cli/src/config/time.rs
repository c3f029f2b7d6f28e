//! Absolute and relative times.

use super::{Config, ConfigError};
use crate::settings::Setting;

/// Parses an RFC 3339 timestamp or Unix milliseconds.
pub(crate) fn parse_timestamp(text: &str) -> Option<i64> {
    if let Ok(millis) = text.parse() {
        return Some(millis);
    }
    if let Ok(time) = chrono::DateTime::parse_from_rfc3339(text) {
        return Some(time.timestamp_millis()).filter(|millis| *millis >= 0);
    }
    // Without an offset, it is in UTC.
    let time = humantime::parse_rfc3339_weak(text).ok()?;
    let since = time.duration_since(std::time::UNIX_EPOCH).ok()?;
    i64::try_from(since.as_millis()).ok()
}

impl Config {
    /// A past time, given as a timestamp or as a duration before `now`.
    pub(crate) fn since(&self, setting: Setting, now: i64) -> Result<Option<i64>, ConfigError> {
        self.time(setting, |distance| now.saturating_sub(distance))
    }

    /// A future time, given as a timestamp or as a duration after `now`.
    pub(crate) fn until(&self, setting: Setting, now: i64) -> Result<Option<i64>, ConfigError> {
        let time = self.time(setting, |distance| now.saturating_add(distance))?;
        if time.is_some_and(|time| time <= now) {
            return Err(self.invalid(setting, "the time is in the past".to_owned()));
        }
        Ok(time)
    }

    fn time(
        &self,
        setting: Setting,
        from_now: impl FnOnce(i64) -> i64,
    ) -> Result<Option<i64>, ConfigError> {
        let Some(text) = self.text(setting) else {
            return Ok(None);
        };
        let distance = aedile_engine::value::duration(text).ok();
        let distance = distance.and_then(|distance| i64::try_from(distance.as_millis()).ok());
        let time = distance.map(from_now).or_else(|| parse_timestamp(text));
        time.map(Some).ok_or_else(|| {
            let reason = format!("`{text}` is not a time: write 2h, 90d, or 2026-12-31T23:59:59Z");
            self.invalid(setting, reason)
        })
    }
}
