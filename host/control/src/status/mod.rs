//! Each job's status and health, as all commands and the API show them.

pub mod job_health;
pub(crate) mod job_status;
pub(crate) mod running_settings;
pub(crate) mod waiting;
