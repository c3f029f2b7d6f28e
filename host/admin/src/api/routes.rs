//! The route table, from which both the router and the OpenAPI document are built.

use std::sync::Arc;

use aedile_control::Counted;
use aedile_control::explain::Explained;
use aedile_control::parked::ParkedList;
use aedile_ops::keys::{KeyList, KeyValue};
use aedile_ops::recovery::{Backups, DeletedStreams, Undelete, UndeleteReport};
use aedile_ops::runs::RequestedRun;
use aedile_ops::task::{Checked, Explanation, Exported};
use aedile_ops::{Report, SchedulePreview};
use axum::extract::DefaultBodyLimit;
use axum::handler::Handler;
use axum::routing::{MethodRouter, get, post};

use super::actions::Done;
use super::tasks::{ChangeRequest, Empty};
use super::{
    actions, divergence, events, explain, holds, jobs, keys, lease, parked, plugins, read,
    recovery, requested, runs, tasks, usage,
};
use crate::openapi::Operation as Op;
use crate::ready::{Alive, Ready};
use crate::response::MAX_MODULE_BODY;
use crate::state::AppState;

/// An endpoint with its handler and documentation.
pub(crate) struct Route {
    pub(crate) path: &'static str,
    pub(crate) handler: MethodRouter<Arc<AppState>>,
    #[cfg(feature = "openapi")]
    pub(crate) operation: Op,
}

fn route<T: 'static>(
    path: &'static str,
    handler: impl Handler<T, Arc<AppState>>,
    operation: Op,
) -> Route {
    let handler = if operation.is_post() {
        post(handler)
    } else {
        get(handler)
    };
    Route {
        path,
        handler,
        #[cfg(feature = "openapi")]
        operation,
    }
}

/// All endpoints except the dashboard's files.
pub(crate) fn routes() -> impl Iterator<Item = Route> {
    [
        cluster(),
        objects(),
        plugins(),
        keys(),
        requested_runs(),
        leases(),
        recovery(),
    ]
    .into_iter()
    .flatten()
}

fn cluster() -> Vec<Route> {
    vec![
        route(
            "/livez",
            super::alive,
            Op::get::<Alive>("livez", "Liveness probe"),
        ),
        route(
            "/readyz",
            super::is_ready,
            Op::get::<Ready>("readyz", "Readiness probe")
                .or_status(503, "Not ready; each failed check gives its reason."),
        ),
        route(
            "/metrics",
            super::scrape,
            Op::text("metrics", "Get Prometheus metrics", "text/plain"),
        ),
        route(
            "/api/v1/openapi.json",
            super::openapi,
            Op::object("openapi", "Get this document"),
        ),
        route(
            "/api/v1/events",
            events::events,
            Op::text(
                "events",
                "Stream `overview` events (Overview as JSON) on change and about every 2 seconds",
                "text/event-stream",
            ),
        ),
        route(
            "/api/v1/dashboard-events",
            events::dashboard_events,
            Op::text(
                "dashboardEvents",
                "Stream smaller events for the dashboard, whose format can change in any release",
                "text/event-stream",
            ),
        ),
        route(
            "/api/v1/status",
            read::status,
            Op::get::<read::Overview>("status", "Get the leader, backlog and job status"),
        ),
        route(
            "/api/v1/jobs",
            jobs::list,
            Op::get::<jobs::Jobs>("jobs", "List the jobs with their health")
                .query::<jobs::JobsQuery>(),
        ),
        route(
            "/api/v1/schedule",
            jobs::schedule,
            Op::get::<SchedulePreview>("schedule", "Preview a cron expression or an interval")
                .query::<jobs::ScheduleQuery>(),
        ),
        route(
            "/api/v1/nodes",
            read::nodes,
            Op::get::<read::Nodes>("nodes", "List nodes").query::<read::NodesQuery>(),
        ),
        route(
            "/api/v1/nodes/{node}/clear-divergence",
            divergence::clear,
            Op::post::<Empty, Done>("clearDivergence", "Make a diverged node replay the log")
                .errors(&[409]),
        ),
        route(
            "/api/v1/backlog",
            read::backlog,
            Op::get::<read::Backlog>("backlog", "Get this node's backlog history")
                .query::<read::BacklogQuery>(),
        ),
        route(
            "/api/v1/state",
            read::state,
            Op::get::<Counted>("state", "Count streams, objects and other metadata"),
        ),
        route(
            "/api/v1/runs",
            runs::list,
            Op::get::<runs::Runs>("runs", "List runs on all nodes; idle ticks are omitted")
                .query::<runs::RunsQuery>(),
        ),
        route(
            "/api/v1/runs/{run}",
            runs::one,
            Op::get::<runs::DetailedRun>("run", "Get a run with its statistics and log")
                .errors(&[404]),
        ),
        route(
            "/api/v1/plan",
            tasks::plan,
            Op::post::<tasks::PlanRequest, tasks::PassPlan>("plan", "Dry-run a maintenance pass")
                .errors(&[409, 422]),
        ),
        route(
            "/api/v1/check",
            tasks::check,
            Op::post::<Empty, Checked>(
                "check",
                "Check configuration, database, lease, storage and plugins without writing",
            )
            .errors(&[409, 422]),
        ),
    ]
}

fn recovery() -> Vec<Route> {
    vec![
        route(
            "/api/v1/backups/list",
            recovery::list,
            Op::post::<Empty, Backups>("list-backups", "List the backups of the metadata")
                .errors(&[409, 422]),
        ),
        route(
            "/api/v1/backups/verify",
            recovery::verify,
            Op::post::<Empty, Backups>(
                "verify-backups",
                "Read and replay every backup without writing",
            )
            .errors(&[409, 422]),
        ),
        route(
            "/api/v1/undelete/list",
            recovery::deleted,
            Op::post::<recovery::DeletedRequest, DeletedStreams>(
                "list-deleted",
                "List deleted streams and how much of each can be recovered",
            )
            .errors(&[409, 422]),
        ),
        route(
            "/api/v1/undelete",
            recovery::undelete,
            Op::post::<Undelete, UndeleteReport>(
                "undelete",
                "Restore a deleted stream, or preview that",
            )
            .errors(&[409, 422]),
        ),
    ]
}

fn objects() -> Vec<Route> {
    vec![
        route(
            "/api/v1/objects/{object}",
            explain::object,
            Op::get::<Explained>("object", "Get the current state of an object"),
        ),
        route(
            "/api/v1/objects/{object}/explain",
            tasks::explain,
            Op::post::<Empty, Explanation>("explain", "Trace an object through the log")
                .errors(&[409, 422]),
        ),
        route(
            "/api/v1/holds",
            holds::list,
            Op::get::<holds::Holds>("holds", "List holds"),
        ),
        route(
            "/api/v1/holds/{target}/add",
            holds::add,
            Op::post::<holds::AddHold, Done>("hold", "Protect an object or stream from deletion")
                .errors(&[409]),
        ),
        route(
            "/api/v1/holds/{target}/remove",
            holds::remove,
            Op::post::<Empty, Done>("release", "Release a hold").errors(&[409]),
        ),
        route(
            "/api/v1/parked",
            parked::list,
            Op::get::<ParkedList>("parked", "List parked objects and pending requests"),
        ),
        route(
            "/api/v1/parked/retry",
            parked::retry,
            Op::post::<parked::Retry, Done>("retryParked", "Retry deletion of parked objects")
                .errors(&[409]),
        ),
        route(
            "/api/v1/parked/forget",
            parked::forget,
            Op::post::<parked::Forget, Done>(
                "forgetParked",
                "Drop parked or conflicting marks without deleting data",
            )
            .errors(&[409]),
        ),
        route(
            "/api/v1/usage",
            usage::get,
            Op::get::<usage::LatestUsage>("usage", "Get the latest breakdown of the store"),
        ),
        route(
            "/api/v1/usage/refresh",
            usage::refresh,
            Op::post::<Empty, usage::LatestUsage>(
                "refreshUsage",
                "Start measuring the store, unless this node already is",
            ),
        ),
    ]
}

fn plugins() -> Vec<Route> {
    let module_limit = DefaultBodyLimit::max(MAX_MODULE_BODY);
    vec![
        route(
            "/api/v1/plugins",
            plugins::list,
            Op::get::<plugins::Plugins>("plugins", "List jobs"),
        ),
        route(
            "/api/v1/plugins/{plugin}",
            plugins::one,
            Op::get::<plugins::Plugin>("plugin", "Get a job's desired revision and status")
                .errors(&[404]),
        ),
        route(
            "/api/v1/plugins/{plugin}/history",
            plugins::history,
            Op::get::<plugins::History>("history", "List a job's revisions").errors(&[404]),
        ),
        route(
            "/api/v1/plugins/{plugin}/enable",
            actions::enable,
            Op::post::<ChangeRequest, Done>("enable", "Enable a job on all nodes")
                .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/disable",
            actions::disable,
            Op::post::<ChangeRequest, Done>("disable", "Disable a job on all nodes")
                .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/promote",
            actions::promote,
            Op::post::<ChangeRequest, Done>("promote", "Make the canary the live version")
                .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/withdraw",
            actions::withdraw,
            Op::post::<ChangeRequest, Done>(
                "withdraw",
                "Give up the candidate and keep the live version",
            )
            .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/rollback",
            actions::rollback,
            Op::post::<actions::EditRequest, Done>("rollback", "Restore an earlier revision")
                .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/plugins/{plugin}/run",
            requested::run,
            Op::post::<requested::RunNow, requested::QueuedRun>(
                "runNow",
                "Request a run on the leader",
            )
            .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/approve",
            requested::approve,
            Op::post::<requested::Approval, requested::QueuedRun>(
                "approve",
                "Approve the run that a job holds, and request it",
            )
            .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/set",
            tasks::set.layer(module_limit),
            Op::post::<tasks::Set, Report>("set", "Change configuration, schedule or limits")
                .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/plugins/{plugin}/grant",
            tasks::grant,
            Op::post::<tasks::GrantRequest, Report>("grant", "Add grants to a job")
                .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/plugins/{plugin}/revoke",
            tasks::revoke,
            Op::post::<tasks::GrantRequest, Report>("revoke", "Revoke grants from a job")
                .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/plugins/{plugin}/reset",
            tasks::reset,
            Op::post::<ChangeRequest, Report>(
                "reset",
                "Restore a built-in plugin's embedded module",
            )
            .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/plugins/{plugin}/remove",
            tasks::remove,
            Op::post::<ChangeRequest, Report>("remove", "Remove a job but keep its history")
                .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/plugins/{plugin}/export",
            tasks::export,
            Op::post::<Empty, Exported>("export", "Export a job's module and settings")
                .errors(&[404, 409, 422]),
        ),
        route(
            "/api/v1/deploy",
            tasks::deploy.layer(module_limit),
            Op::post::<tasks::Deploy, Report>("deploy", "Deploy or upgrade a job on all nodes")
                .errors(&[409, 422]),
        ),
        route(
            "/api/v1/import",
            tasks::import.layer(module_limit),
            Op::post::<tasks::Import, Report>("import", "Deploy an exported job")
                .errors(&[409, 422]),
        ),
    ]
}

fn keys() -> Vec<Route> {
    vec![
        route(
            "/api/v1/plugins/{plugin}/keys",
            keys::list,
            Op::get::<KeyList>("keys", "List a job's keys and its state version")
                .query::<keys::KeysQuery>()
                .errors(&[404]),
        ),
        route(
            "/api/v1/plugins/{plugin}/keys/get",
            keys::get,
            Op::post::<keys::KeyName, KeyValue>("getKey", "Read a job's key").errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/keys/put",
            keys::put,
            Op::post::<keys::PutKey, Done>("putKey", "Create or replace a job's key")
                .errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/keys/delete",
            keys::delete,
            Op::post::<keys::KeyName, Done>("deleteKey", "Delete a job's key").errors(&[404, 409]),
        ),
        route(
            "/api/v1/plugins/{plugin}/keys/set-version",
            keys::set_version,
            Op::post::<keys::StateVersion, Done>(
                "setStateVersion",
                "Declare the version of converted state",
            )
            .errors(&[404, 409]),
        ),
    ]
}

fn requested_runs() -> Vec<Route> {
    vec![
        route(
            "/api/v1/requested-runs",
            requested::list,
            Op::get::<requested::RequestedRuns>("requestedRuns", "List requested runs")
                .query::<requested::RequestedQuery>(),
        ),
        route(
            "/api/v1/requested-runs/{request}",
            requested::one,
            Op::get::<RequestedRun>("requestedRun", "Get a requested run's state and result")
                .errors(&[404]),
        ),
        route(
            "/api/v1/requested-runs/{request}/cancel",
            requested::cancel,
            Op::post::<requested::CancelRun, RequestedRun>("cancelRun", "Cancel a requested run")
                .errors(&[404, 409]),
        ),
        route(
            "/api/v1/requested-runs/{request}/resume",
            requested::resume,
            Op::post::<requested::RepeatRun, RequestedRun>(
                "resumeRun",
                "Resume a run that a restore has suspended",
            )
            .errors(&[404, 409]),
        ),
        route(
            "/api/v1/requested-runs/{request}/repeat",
            requested::repeat,
            Op::post::<requested::RunAgain, requested::QueuedRun>(
                "repeatRun",
                "Request a new run with the same input",
            )
            .errors(&[404, 409]),
        ),
        route(
            "/api/v1/runs/{run}/retry",
            requested::retry,
            Op::post::<requested::RetryRun, requested::QueuedRun>(
                "retryRun",
                "Run a failed run again under its id",
            )
            .errors(&[404, 409]),
        ),
    ]
}

fn leases() -> Vec<Route> {
    vec![
        route(
            "/api/v1/leases",
            read::leases,
            Op::get::<read::Leases>("leases", "List leases"),
        ),
        route(
            "/api/v1/lease/history",
            lease::history,
            Op::get::<lease::History>("leaseHistory", "List lease terms and why they ended"),
        ),
        route(
            "/api/v1/lease/freeze",
            lease::freeze,
            Op::post::<lease::Freeze, Done>("freeze", "Freeze all leases to stop maintenance")
                .errors(&[409]),
        ),
        route(
            "/api/v1/lease/unfreeze",
            lease::unfreeze,
            Op::post::<lease::Unfreeze, Done>("unfreeze", "Resume maintenance"),
        ),
        route(
            "/api/v1/lease/step-down",
            lease::step_down,
            Op::post::<lease::StepDown, Done>("stepDown", "Ask a lease holder to step down")
                .errors(&[404, 409]),
        ),
    ]
}
