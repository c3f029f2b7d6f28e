//! Refuses a schedule that would run a job at times that nobody has chosen.

use aedile_builtins::find_job;
use aedile_control::{Record, Schedule, cron_warning, module_of};
use aedile_supply::sha256_hex;

use crate::Error;

/// No period suits every statement or request, so these built-in jobs have no default.
const JOBS_WITHOUT_DEFAULT: [&str; 2] = ["sql", "http"];

/// Why a job cannot get a schedule.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnclearSchedule {
    #[error(
        "the job needs one, because no default suits every statement or request. In a file, write \
         `schedule = {{ cron = \"0 3 * * *\" }}`, `{{ interval = \"1h\" }}` or `{{ on-demand = true \
         }}`; a command takes --cron, --every or --on-demand"
    )]
    Missing,
    /// The cron expression is probably a slip. The text spells both readings.
    #[error("{0}")]
    Doubtful(String),
}

/// Where a schedule was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A flag, or a field of a request.
    Setting,
    /// A settings file or a jobs file.
    File,
    Bundle,
}

impl UnclearSchedule {
    /// What is wrong with the schedule of `record`, unless one of the job's `stored` ones has the same fault.
    pub(crate) fn of(plugin: &str, record: &Record, stored: &[&Schedule]) -> Option<Self> {
        let schedule = &record.spec.schedule;
        if let Some(cron) = &schedule.cron {
            let is_new = stored.iter().all(|stored| stored.cron != schedule.cron);
            return cron_warning(cron).filter(|_| is_new).map(Self::Doubtful);
        }
        let is_missing = |schedule: &Schedule| {
            schedule.cron.is_none() && schedule.interval_ms.is_none() && !schedule.on_demand
        };
        let is_new = is_missing(schedule) && !stored.iter().copied().any(is_missing);
        (is_new && lacks_default(plugin, record)).then_some(Self::Missing)
    }

    pub(crate) fn into_error(self, origin: Origin) -> Error {
        let name = match (&self, origin) {
            (_, Origin::Bundle) => {
                return Error::Invalid(format!(
                    "the bundle's schedule: {self}. Correct it with `aedile plugin set` where the \
                     bundle was made, and export it again"
                ));
            }
            (Self::Missing, _) => "schedule",
            (Self::Doubtful(_), Origin::Setting) => "cron",
            (Self::Doubtful(_), Origin::File) => "schedule.cron",
        };
        Error::setting(name)(self.to_string())
    }
}

/// Whether the record has the module of such a built-in job, even if that was deployed as a file.
fn lacks_default(plugin: &str, record: &Record) -> bool {
    let job = find_job(module_of(plugin)).filter(|job| JOBS_WITHOUT_DEFAULT.contains(&job.name));
    job.is_some_and(|job| {
        let digest = record.module.digest();
        digest.is_none_or(|digest| digest == sha256_hex(job.bytes))
    })
}
