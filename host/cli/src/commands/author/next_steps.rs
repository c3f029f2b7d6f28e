//! The commands that take a new project to its first run.
//!
//! They do not enter the project, because commands find their cluster by the working directory.

use std::io;
use std::path::{self, Path, PathBuf};

use crate::config::{Config, Source};
use crate::output::shell::quoted;
use crate::{settings, templates};

const START_NODE: [&str; 2] = [
    "aedile run --standalone --log-level=warn &",
    // The loop also ends if the node has failed to start.
    "until aedile status > /dev/null 2>&1 || ! kill -0 $!; do sleep 1; done",
];

/// Where the project's author has a cluster.
enum Cluster {
    /// Commands in the working directory find it.
    Here,
    /// Its data is in this ancestor of the working directory.
    Above(PathBuf),
    Nowhere,
}

/// What the steps depend on.
pub(super) struct Situation {
    cluster: Cluster,
    /// The project, as seen from where the steps run.
    project: PathBuf,
    /// The value of `--config`, which later commands do not inherit.
    config_file: Option<PathBuf>,
}

impl Situation {
    pub(super) fn of(config: &Config, project: &Path) -> io::Result<Self> {
        let cluster = match config.cluster_above() {
            Some(directory) => Cluster::Above(directory),
            None if config.names_cluster() => Cluster::Here,
            None => Cluster::Nowhere,
        };
        let locate = |path: &Path| match cluster {
            Cluster::Above(_) => path::absolute(path),
            Cluster::Here | Cluster::Nowhere => Ok(path.to_owned()),
        };
        let is_flag = config.source(settings::CONFIG) == Some(&Source::Flag);
        Ok(Self {
            project: locate(project)?,
            config_file: config.file().filter(|_| is_flag).map(locate).transpose()?,
            cluster,
        })
    }

    /// Shell commands that start in the working directory.
    pub(super) fn steps(&self, name: &str) -> Vec<String> {
        let mut steps = Vec::new();
        if let Some(file) = &self.config_file {
            steps.push(format!(
                "export {}={}",
                settings::CONFIG.env,
                argument(file)
            ));
        }
        match &self.cluster {
            Cluster::Here => {}
            Cluster::Above(directory) => steps.push(format!("cd {}", argument(directory))),
            Cluster::Nowhere => steps.extend(START_NODE.map(str::to_owned)),
        }
        let module = argument(&self.project.join(module_file(name)));
        steps.extend([
            format!("aedile plugin build {}", argument(&self.project)),
            format!("aedile plugin test {module}"),
            format!("aedile plugin deploy {module} --wait"),
            format!("aedile plugin run {name} --wait"),
        ]);
        steps
    }
}

/// The JSON field `next`. Scripts run it in the project, with a cluster in their environment.
pub(super) fn inside_project(name: &str, language: &str) -> Vec<String> {
    let module = module_file(name);
    let mut steps = Vec::from_iter((language == "rust").then(|| "cargo test".to_owned()));
    steps.extend([
        "aedile plugin build".to_owned(),
        format!("aedile plugin test {module}"),
        format!("aedile plugin deploy {module}"),
    ]);
    steps
}

fn module_file(name: &str) -> String {
    format!("{}.wasm", templates::crate_name(name))
}

/// A path as one word that cannot be taken for a flag.
fn argument(path: &Path) -> String {
    let text = path.to_string_lossy();
    let prefix = if text.starts_with('-') { "./" } else { "" };
    quoted(&format!("{prefix}{text}"))
}
