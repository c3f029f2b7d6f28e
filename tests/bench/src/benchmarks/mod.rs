//! The benchmarks, one file each.

mod append;
mod beside;
mod catalog;
mod cleaner;
mod deploy;
mod distant;
pub(crate) mod engine;
mod foreground;
mod growth;
mod jobs;
mod languages;
mod metrics;
mod orphans;
mod parts;
mod pass;
mod quota;
mod recovery;
mod redrive;
mod renewal;
mod replay;
mod requests;
mod row_ttl;
mod sql;
mod streams;
mod takeover;
mod undeletable;

use std::future::Future;
use std::pin::Pin;

use crate::{Context, Measurement};

type Run =
    for<'a> fn(&'a Context) -> Pin<Box<dyn Future<Output = anyhow::Result<Vec<Measurement>>> + 'a>>;

/// A benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Bench {
    /// The name that selects this benchmark on the command line.
    pub name: &'static str,
    /// A description of the comparison, shown in the report.
    pub about: &'static str,
    /// Runs the benchmark.
    pub run: Run,
}

impl Bench {
    /// Whether it measures only other processes, so that the harness's own build does not matter.
    pub fn is_external(&self) -> bool {
        matches!(self.name, "jobs" | "apply")
    }

    /// The page that publishes its results, relative to the repository's root.
    pub fn page(&self) -> &'static str {
        match self.name {
            "pass" | "quota" | "recovery" | "foreground" | "takeover" | "deploy" | "redrive"
            | "languages" | "jobs" | "apply" | "sql" | "row-ttl" => "docs/design/benchmarks.md",
            _ => "tests/bench/README.md",
        }
    }
}

/// All benchmarks.
pub const ALL: &[Bench] = &[
    Bench {
        name: "cleaner",
        about: cleaner::ABOUT,
        run: |context| Box::pin(cleaner::run(context)),
    },
    Bench {
        name: "pass",
        about: pass::ABOUT,
        run: |context| Box::pin(pass::run(context)),
    },
    Bench {
        name: "undeletable",
        about: undeletable::ABOUT,
        run: |context| Box::pin(undeletable::run(context)),
    },
    Bench {
        name: "quota",
        about: quota::ABOUT,
        run: |context| Box::pin(quota::run(context)),
    },
    Bench {
        name: "parts",
        about: parts::ABOUT,
        run: |context| Box::pin(parts::run(context)),
    },
    Bench {
        name: "orphans",
        about: orphans::ABOUT,
        run: |context| Box::pin(orphans::run(context)),
    },
    Bench {
        name: "streams",
        about: streams::ABOUT,
        run: |context| Box::pin(streams::run(context)),
    },
    Bench {
        name: "recovery",
        about: recovery::ABOUT,
        run: |context| Box::pin(recovery::run(context)),
    },
    Bench {
        name: "foreground",
        about: foreground::ABOUT,
        run: |context| Box::pin(foreground::run(context)),
    },
    Bench {
        name: "append",
        about: append::ABOUT,
        run: |context| Box::pin(append::run(context)),
    },
    Bench {
        name: "distant",
        about: distant::ABOUT,
        run: |context| Box::pin(distant::run(context)),
    },
    Bench {
        name: "replay",
        about: replay::ABOUT,
        run: |context| Box::pin(replay::run(context)),
    },
    Bench {
        name: "catalog",
        about: catalog::ABOUT,
        run: |context| Box::pin(catalog::run(context)),
    },
    Bench {
        name: "growth",
        about: growth::ABOUT,
        run: |context| Box::pin(growth::run(context)),
    },
    Bench {
        name: "engine",
        about: engine::ABOUT,
        run: |context| Box::pin(engine::run(context)),
    },
    Bench {
        name: "beside",
        about: beside::ABOUT,
        run: |context| Box::pin(beside::run(context)),
    },
    Bench {
        name: "takeover",
        about: takeover::ABOUT,
        run: |context| Box::pin(takeover::run(context)),
    },
    Bench {
        name: "renewal",
        about: renewal::ABOUT,
        run: |context| Box::pin(renewal::run(context)),
    },
    Bench {
        name: "deploy",
        about: deploy::ABOUT,
        run: |context| Box::pin(deploy::run(context)),
    },
    Bench {
        name: "requests",
        about: requests::ABOUT,
        run: |context| Box::pin(requests::run(context)),
    },
    Bench {
        name: "redrive",
        about: redrive::ABOUT,
        run: |context| Box::pin(redrive::run(context)),
    },
    Bench {
        name: "languages",
        about: languages::ABOUT,
        run: |context| Box::pin(languages::run(context)),
    },
    Bench {
        name: "jobs",
        about: jobs::ABOUT,
        run: |context| Box::pin(jobs::run(context)),
    },
    Bench {
        name: "apply",
        about: jobs::apply::ABOUT,
        run: |context| Box::pin(jobs::apply::run(context)),
    },
    Bench {
        name: "sql",
        about: sql::ABOUT,
        run: |context| Box::pin(sql::run(context)),
    },
    Bench {
        name: "row-ttl",
        about: row_ttl::ABOUT,
        run: |context| Box::pin(row_ttl::run(context)),
    },
    Bench {
        name: "metrics",
        about: metrics::ABOUT,
        run: |context| Box::pin(metrics::run(context)),
    },
];
