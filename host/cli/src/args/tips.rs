//! Points from a command that does not exist to the one that does its work.

use clap::Subcommand as _;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// The words that other schedulers use, each with Aedile's commands. By spelling alone, `pause`
/// would suggest `prune`.
const TIPS: &[(&[&str], &str)] = &[
    (
        &["jobs", "plugins", "list", "ls", "ps"],
        "`aedile status` lists the jobs, and `aedile plugin --help` the commands for one",
    ),
    (
        &["pause", "suspend", "stop"],
        "`aedile plugin disable NAME` pauses one job, and `aedile lease freeze` all of them",
    ),
    (
        &["resume", "unpause", "start"],
        "`aedile plugin enable NAME` resumes one job, `aedile lease unfreeze` ends a freeze, and \
         `aedile run` starts a node",
    ),
    (
        &["trigger", "exec", "execute"],
        "`aedile plugin run NAME` runs a job now",
    ),
    (
        &["retry", "rerun"],
        "`aedile runs retry RUN` runs a failed run again",
    ),
    (
        &["cancel", "kill"],
        "`aedile runs cancel RUN` cancels a request, and `aedile plugin disable NAME` stops a job",
    ),
    (
        &["delete", "rm", "undeploy"],
        "`aedile plugin remove NAME` removes a job",
    ),
    (
        &["add", "create", "edit", "schedule", "update"],
        "`aedile apply FILE` adds and changes jobs, and `aedile plugin set NAME` changes one",
    ),
];

/// The tip for an unknown `word` of a command line, given its `first` word.
fn tip(first: &str, word: &str) -> Option<String> {
    let is_top_level = first == word;
    if !is_top_level && !matches!(first, "plugin" | "job") {
        return None;
    }
    if let Some((_, tip)) = TIPS.iter().find(|(words, _)| words.contains(&word)) {
        return Some((*tip).to_owned());
    }
    if is_top_level && super::PluginCommand::has_subcommand(word) {
        return Some(format!("use `aedile plugin {word}`"));
    }
    None
}

/// Replaces the commands of a similar spelling in a usage error, if its unknown command has a tip.
/// `first` is the first word of the command line.
pub(super) fn with_tip(mut error: clap::Error, first: &str) -> clap::Error {
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand)
        && let Some(tip) = tip(first, word)
    {
        let tips = ContextValue::StyledStrs(vec![StyledStr::from(tip)]);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, tips);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::TIPS;
    use crate::args;

    #[test]
    fn every_tip_names_commands_that_exist() {
        let root = args::public();
        let commands = args::descendants(&root);
        for (_, tip) in TIPS {
            for line in tip.split('`').skip(1).step_by(2) {
                let is_name = |word: &&str| word.chars().all(|char| char.is_ascii_lowercase());
                let words: Vec<_> = line.split(' ').skip(1).take_while(is_name).collect();
                let path = words.join(" ");
                assert!(commands.iter().any(|(known, _)| *known == path), "{line}");
            }
        }
    }
}
