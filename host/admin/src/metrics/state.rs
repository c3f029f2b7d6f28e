//! Metrics that are read from memory at scrape time.

use std::time::Duration;

use aedile_control::{
    HealthState, JobHealth, JobReport, JobState, ReclaimedTotals, Role, Uncommitted,
};
use aedile_engine::series;
use aedile_log::LogHealth;
use aedile_runtime::{archive_health, are_parts_blocked};

use super::page::Page;
use super::process;
use crate::ready::ready;
use crate::state::AppState;

/// Values of the `state` label of `aedile_log_state`.
const HEALTH: [&str; 5] = [
    "healthy",
    "unreachable",
    "poisoned",
    "went-back",
    "diverged",
];

/// Appends the scrape-time metrics to the recorder's output.
pub(super) fn render(app: &AppState, counted: String) -> String {
    let mut page = Page::after(counted);
    let status = app.observer.status();
    let version = [("version", status.version.as_str())];
    page.metric("aedile_build_info").value(&version, 1.0);
    lease(app, &status, &mut page);
    log(app, status.applied_index, &mut page);
    plugins(&status.plugins, &mut page);
    page.one("aedile_plugins_refused", status.problems.len() as f64);
    jobs(
        &app.listed(&app.jobs(&status)),
        app.database_now(),
        &mut page,
    );
    backlog(app, &status, &mut page);
    reclaimed(app, &mut page);
    backup(app, &status, &mut page);
    process::write(&mut page, status.started);
    page.text()
}

fn flag(holds: bool) -> f64 {
    f64::from(u8::from(holds))
}

fn lease(app: &AppState, status: &aedile_control::Status, page: &mut Page) {
    let held = status.role == Role::Holder;
    page.one("aedile_lease_held", flag(held));
    page.one("aedile_lease_epoch", status.epoch as f64);
    let left = status.authority_ms.unwrap_or(0);
    page.one("aedile_lease_authority_seconds", left as f64 / 1000.0);
    // Read under one lock so that the three values are consistent.
    let (leaderless, frozen, native) = {
        let history = app.history();
        let now = app.clock.boot();
        let native = history.holder(now).is_some_and(|(seen, _)| seen.native);
        let leaderless = if held { None } else { history.leaderless(now) };
        (leaderless, history.frozen(now).is_some(), native && !held)
    };
    let leaderless = leaderless.unwrap_or(Duration::ZERO);
    page.one("aedile_lease_leaderless_seconds", leaderless.as_secs_f64());
    page.one("aedile_lease_frozen", flag(frozen));
    page.one("aedile_lease_native_holder", flag(native));
    let mut named = page.metric("aedile_named_lease_held");
    for lease in &status.named_leases {
        named.value(&[("lease", &*lease.name)], flag(lease.role == Role::Holder));
    }
    let cache = app.cache();
    if let Some(offset) = cache.offset_ms {
        page.one(
            "aedile_database_clock_offset_seconds",
            offset as f64 / 1000.0,
        );
    }
    let jumped = app.observer.clock_jump().is_some();
    page.one("aedile_database_clock_jumped", flag(jumped));
    let mut checks = page.metric("aedile_ready");
    for check in ready(app, status).checks {
        checks.value(&[("check", check.name)], flag(check.ok));
    }
}

fn log(app: &AppState, applied: u64, page: &mut Page) {
    page.one("aedile_log_applied_index", applied as f64);
    let dialect = app.observer.dialect();
    page.metric("aedile_dialect_info")
        .value(&[("dialect", dialect.name.unwrap_or("none"))], 1.0);
    page.one(
        "aedile_dialect_verified_timestamp_seconds",
        dialect.verified_at.unwrap_or(0) as f64 / 1000.0,
    );
    page.one(
        "aedile_dialect_restricted",
        flag(dialect.restriction.is_some()),
    );
    if let Some(lag) = app.log_lag() {
        page.one("aedile_log_lag_rows", lag as f64);
    }
    let now = match &*app.observer.log().health().borrow() {
        LogHealth::Healthy => HEALTH[0],
        LogHealth::Unreachable { .. } => HEALTH[1],
        LogHealth::Poisoned { .. } => HEALTH[2],
        LogHealth::WentBack { .. } => HEALTH[3],
        LogHealth::Diverged { .. } => HEALTH[4],
    };
    let mut states = page.metric("aedile_log_state");
    for state in HEALTH {
        states.value(&[("state", state)], flag(state == now));
    }
}

type PluginMetric = (&'static str, fn(&JobReport) -> Option<f64>);

fn plugins(plugins: &[JobReport], page: &mut Page) {
    const METRICS: [PluginMetric; 7] = [
        ("aedile_plugin_enabled", |plugin| {
            Some(flag(plugin.state != JobState::Disabled))
        }),
        ("aedile_plugin_quarantined", |plugin| {
            Some(flag(plugin.state == JobState::Quarantined))
        }),
        ("aedile_plugin_failures_in_a_row", |plugin| {
            Some(f64::from(plugin.failures))
        }),
        ("aedile_plugin_cpu_seconds_total", |plugin| {
            Some(plugin.cpu_ms as f64 / 1000.0)
        }),
        ("aedile_plugin_last_tick_timestamp_seconds", |plugin| {
            plugin
                .last
                .as_ref()
                .map(|last| last.started as f64 / 1000.0)
        }),
        ("aedile_plugin_next_tick_timestamp_seconds", |plugin| {
            plugin.next.map(|next| next as f64 / 1000.0)
        }),
        ("aedile_plugin_peak_memory_bytes", |plugin| {
            plugin.last.as_ref().map(|last| last.peak_memory as f64)
        }),
    ];
    let running = || {
        plugins
            .iter()
            .filter(|plugin| plugin.state != JobState::Absent)
    };
    for (name, read) in METRICS {
        let mut values = page.metric(name);
        for plugin in running() {
            if let Some(value) = read(plugin) {
                let labels = [("plugin", &*plugin.name), ("version", &*plugin.version)];
                values.value(&labels, value);
            }
        }
    }
    let mut values = page.metric("aedile_plugin_figure");
    for plugin in running() {
        for (key, value) in &plugin.metrics {
            let custom: Vec<_> = series::labels(key).collect();
            let mut labels = vec![("plugin", &*plugin.name), ("name", series::name(key))];
            labels.extend(custom.iter().map(|(label, text)| (*label, text.as_str())));
            values.value(&labels, *value);
        }
    }
}

type JobMetric = (&'static str, fn(&JobHealth, i64) -> Option<f64>);

fn jobs(jobs: &[JobHealth], now: i64, page: &mut Page) {
    const METRICS: [JobMetric; 3] = [
        ("aedile_job_failing_seconds", |job, now| {
            Some(job.time_in(HealthState::Failing, now).as_secs_f64())
        }),
        ("aedile_job_failed_permanently", |job, _| {
            Some(flag(job.permanent))
        }),
        ("aedile_job_last_success_timestamp_seconds", |job, _| {
            job.last_success.map(|time| time as f64 / 1000.0)
        }),
    ];
    let mut states = page.metric("aedile_job_health");
    for job in jobs {
        for state in HealthState::ALL {
            let labels = [("plugin", &*job.plugin), ("state", state.as_str())];
            states.value(&labels, flag(state == job.state));
        }
    }
    for (name, read) in METRICS {
        let mut values = page.metric(name);
        for job in jobs {
            if let Some(value) = read(job, now) {
                values.value(&[("plugin", &*job.plugin)], value);
            }
        }
    }
}

fn backup(app: &AppState, status: &aedile_control::Status, page: &mut Page) {
    let Some(backup) = archive_health(&app.observer, status) else {
        return;
    };
    page.one("aedile_backup_off", flag(backup.off));
    if backup.off {
        return;
    }
    if let Some(age) = backup.age(app.database_now()) {
        page.one("aedile_backup_age_seconds", age.as_secs_f64());
    }
    page.one("aedile_backup_bytes", backup.bytes as f64);
    page.one("aedile_backup_failing", flag(backup.problem.is_some()));
    page.one("aedile_backup_diverged", flag(backup.diverged));
}

fn reclaimed(app: &AppState, page: &mut Page) {
    let totals = ReclaimedTotals::new(&app.observer.log().view().state);
    let total = totals.total;
    for (name, value) in [
        ("aedile_reclaimed_bytes", total.bytes),
        ("aedile_reclaimed_objects", total.objects),
        (
            "aedile_reclaimed_unknown_size_objects",
            total.unknown_size_objects,
        ),
        ("aedile_deleted_versioned_bytes", total.versioned_bytes),
        ("aedile_destroyed_bytes", totals.pending_bytes),
        (
            "aedile_destroyed_unknown_size_objects",
            totals.pending_unknown_size_objects,
        ),
    ] {
        page.one(name, value as f64);
    }
}

fn backlog(app: &AppState, status: &aedile_control::Status, page: &mut Page) {
    let view = app.observer.log().view();
    let oldest = app.oldest();
    let now = app.database_now();
    let overdue = view.state.lapsed(now).next();
    let overdue = overdue.map_or(0, |(until, _)| now.saturating_sub(until));
    let backlog = status.backlog;
    for (name, value) in [
        ("aedile_destroyed_objects", backlog.destroyed as f64),
        (
            "aedile_destroyed_oldest_seconds",
            oldest.unwrap_or(Duration::ZERO).as_secs_f64(),
        ),
        ("aedile_reservations", backlog.reservations as f64),
        (
            "aedile_reservation_overdue_seconds",
            overdue as f64 / 1000.0,
        ),
        ("aedile_parked_objects", backlog.parked as f64),
        ("aedile_conflict_objects", backlog.conflicts as f64),
        ("aedile_backed_off_objects", backlog.backed_off as f64),
        ("aedile_held_objects", backlog.held as f64),
        ("aedile_holds_lost", app.observer.lost_holds().len() as f64),
        (
            "aedile_uncommitted_objects",
            Uncommitted::read(&view.state).count() as f64,
        ),
        ("aedile_young_objects", backlog.waiting as f64),
        ("aedile_live_objects", backlog.objects as f64),
        ("aedile_live_bytes", view.state.counts().live_bytes as f64),
    ] {
        page.one(name, value);
    }
    page.one(
        "aedile_parts_blocked",
        flag(are_parts_blocked(&app.observer)),
    );
    if let Some(orphans) = &status.orphans {
        page.one("aedile_orphan_objects", orphans.orphans as f64);
        page.one("aedile_orphan_bytes", orphans.bytes as f64);
        page.one(
            "aedile_orphan_breaker_tripped",
            flag(orphans.held.is_some()),
        );
    }
}
