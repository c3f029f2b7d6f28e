//! An HTTP receiver that ignores idempotency keys, and SQL statements that have none. Both note every
//! call that they carry out. The receiver shares the store's network.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use aedile_app_db::{Statement, Value};
use aedile_outbound::http::simulation::Receiver;
use chrono::DateTime;

use crate::world::{Server, Shared, World};

/// How the statements begin that have an effect. Their values are a job, a step and the run.
pub(crate) const INSERT: &str = "INSERT INTO effect VALUES ";
/// How long a slow call takes. It outlasts the 2 s that other ticks get when their node stops.
pub(crate) const SLOW: Duration = Duration::from_secs(5);

/// A call that was carried out.
#[derive(Clone, Debug)]
pub(crate) struct Effect {
    pub(crate) job: String,
    pub(crate) run_id: String,
    /// The number of its statement; 1 for a request.
    pub(crate) step: u32,
    /// The scheduled time that it was given, if any.
    pub(crate) period: Option<i64>,
    /// When it arrived, by the database clock.
    pub(crate) at: i64,
}

/// What becomes of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Fate {
    Succeeds,
    IsSlow,
    /// It is not carried out, and the answer says so.
    IsDeclined,
    /// It is not carried out, and the connection fails.
    IsLost,
    /// It is carried out, and the connection fails.
    LosesReply,
    /// It is carried out, and a proxy or the client gives up on it.
    TimesOut,
}

#[derive(Debug, Default)]
pub(crate) struct Effects {
    /// Oldest first.
    pub(crate) all: Vec<Effect>,
    /// The weights of the fates. Without any, every call succeeds.
    pub(crate) fates: Vec<(usize, Fate)>,
}

impl World {
    fn receive(&mut self, job: &str, run_id: &str, step: u32, period: Option<i64>) -> Fate {
        let fate = match &self.effects.fates[..] {
            [] => Fate::Succeeds,
            fates => self.random.weighted(fates),
        };
        self.note("call", &(job, run_id, step, fate));
        if !matches!(fate, Fate::IsDeclined | Fate::IsLost) {
            let effect = Effect {
                job: job.to_owned(),
                run_id: run_id.to_owned(),
                step,
                period,
                at: self.database_ms(),
            };
            self.effects.all.push(effect);
        }
        fate
    }

    /// Commits a statement that begins with [`INSERT`].
    pub(crate) fn execute(&mut self, statement: &Statement) -> Fate {
        let values = &statement.text[INSERT.len()..];
        let mut values = values.trim_start_matches('(').split(", ");
        let job = values.next().expect("a job").trim_matches('$');
        let step = values.next().and_then(|step| step.parse().ok());
        let (run_id, period) = match &statement.parameters[..] {
            [Value::Text(run_id)] => (run_id, None),
            [Value::Text(run_id), Value::Instant(time)] => {
                let time = DateTime::parse_from_rfc3339(time).expect("a time");
                (run_id, Some(time.timestamp_millis()))
            }
            other => panic!("neither a run nor a run and its time: {other:?}"),
        };
        self.receive(job, run_id, step.expect("a step"), period)
    }
}

/// Connects every process to the world's receiver. The path of a URL names its job.
pub(crate) fn receiver(shared: Arc<Shared>) -> Receiver {
    Rc::new(move |clock, request| {
        let (port, clock) = (shared.caller(), clock.clone());
        let job = request.url().path().trim_start_matches('/').to_owned();
        let key = request.headers()["idempotency-key"].to_str().expect("text");
        let run_id = key.trim_matches('"').to_owned();
        Box::pin(async move {
            let serve = move |world: &mut World| world.receive(&job, &run_id, 1, None);
            let status = match port.ask(Server::Bucket, serve).await.ok()? {
                Fate::Succeeds => 200,
                Fate::IsSlow => {
                    clock.sleep(SLOW).await;
                    200
                }
                Fate::IsDeclined => 503,
                Fate::TimesOut => 504,
                Fate::IsLost | Fate::LosesReply => return None,
            };
            let response = http::Response::builder().status(status).body("");
            Some(response.expect("a response").into())
        })
    })
}
