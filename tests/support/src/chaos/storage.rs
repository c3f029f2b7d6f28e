//! Injects object storage faults and redeploys plugins.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::s3::{Kind, S3Server};

use super::registers::{FENCED, UNFENCED, module};
use super::{Fault, Hand};
use crate::binary;
use crate::wait::clock;

/// Runs CLI commands as an operator would.
#[derive(Debug)]
pub struct Shell {
    url: String,
    storage: String,
    variables: Vec<(&'static str, &'static str)>,
    dir: PathBuf,
    /// The number of plugin builds so far.
    builds: usize,
}

impl Shell {
    /// Creates a shell that writes its files to `dir`.
    pub fn new(url: &str, server: &S3Server, dir: &Path) -> Self {
        Self {
            url: url.to_owned(),
            storage: server.uri(),
            variables: server.environment().into(),
            dir: dir.to_owned(),
            builds: 0,
        }
    }

    /// Runs `aedile plugin …` and returns whether it succeeded.
    pub async fn plugin(&self, args: &[&str]) -> bool {
        let mut all = vec!["plugin".to_owned()];
        all.extend(args.iter().map(|&arg| arg.to_owned()));
        all.extend(["--meta-url".to_owned(), self.url.clone()]);
        let variables = self.variables.clone();
        let run = tokio::task::spawn_blocking(move || {
            let args: Vec<&str> = all.iter().map(String::as_str).collect();
            binary::run_with(&args, &variables).status.success()
        });
        run.await.expect("the command can be run")
    }

    /// Deploys a new build of a register's plugin and returns whether it succeeded.
    pub async fn deploy(&mut self, name: &str) -> bool {
        self.builds += 1;
        let build = module(name).variant(&self.builds.to_string());
        let file = self.dir.join(format!("{name}-{}.wasm", self.builds));
        std::fs::write(&file, &build.bytes).expect("a module can be written");
        let file = file.display().to_string();
        let storage = self.storage.clone();
        let mut args = vec!["deploy", &file, "--storage", &storage];
        args.extend(["--grant", "commands.put-kv"]);
        if name == FENCED {
            args.push("--fenced");
        }
        self.plugin(&args).await
    }

    /// Injects storage faults and deploys plugins until the schedule is finished.
    pub async fn suffer(&mut self, hand: &mut Hand, server: &S3Server) {
        let clock = clock();
        while let Some(fault) = hand.next().await {
            let fired = match fault {
                Fault::Deploy => {
                    let name = [FENCED, UNFENCED][hand.dice.below(2)];
                    self.deploy(name).await
                }
                Fault::Refuse => {
                    let before = server.faults().requests().faulted;
                    match hand.dice.below(4) {
                        0 => server.faults().refuse(Kind::Any, 503, "SlowDown", 1000),
                        1 => server
                            .faults()
                            .refuse(Kind::Any, 500, "InternalError", 1000),
                        2 => server.faults().refuse(Kind::Any, 403, "AccessDenied", 1000),
                        _ => server.faults().drop_replies(1000),
                    }
                    server.faults().set_latency(hand.dice.time(1, 100));
                    clock.sleep(hand.dice.time(1000, 4000)).await;
                    let after = server.faults().requests().faulted;
                    server.faults().clear();
                    after > before
                }
                other => panic!("{other:?} is not done to the storage"),
            };
            hand.note(fault, fired);
        }
    }

    /// Retries `aedile plugin …` until it succeeds.
    ///
    /// # Panics
    /// The command does not succeed within a minute.
    pub async fn insist(&self, args: &[&str]) {
        let clock = clock();
        let end = clock.boot() + Duration::from_secs(60);
        while !self.plugin(args).await {
            assert!(clock.boot() < end, "aedile plugin {args:?} never went well");
        }
    }
}
