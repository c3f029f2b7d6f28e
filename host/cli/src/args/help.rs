//! The layout of `--help`: commands are grouped by task, and shared options come last.

use std::fmt::Write as _;

use clap::Command;

use crate::output::wrap::wrap;
use crate::settings::{self as s, Setting};

/// The longest line of help, in columns.
pub(super) const WIDTH: usize = 100;

/// A heading, and the names of the commands below it.
type Task = (&'static str, &'static [&'static str]);

const TASKS: &[Task] = &[
    (
        "Run maintenance",
        &["sample", "demo", "check", "plan", "run", "apply", "plugin"],
    ),
    (
        "Inspect",
        &[
            "status", "usage", "runs", "explain", "state", "probe", "bench",
        ],
    ),
    ("Pause and protect", &["lease", "hold"]),
    ("Recover data", &["backup", "undelete", "restore", "rename"]),
    ("Resolve alerts", &["parked", "store", "clock", "log"]),
    ("Install", &["completions", "man", "uninstall"]),
];

const PLUGIN_TASKS: &[Task] = &[
    (
        "Write and test",
        &["new", "build", "dev", "check", "test", "bench"],
    ),
    (
        "Deploy",
        &[
            "deploy", "promote", "withdraw", "rollback", "reset", "remove", "prune",
        ],
    ),
    (
        "Configure and run",
        &["set", "grant", "revoke", "enable", "disable", "run", "keys"],
    ),
    (
        "Inspect",
        &["list", "show", "logs", "history", "diff", "inspect"],
    ),
    (
        "Distribute",
        &["push", "pull", "export", "import", "verify"],
    ),
];

/// The options that many commands share, in the order of their sections.
const SHARED_OPTIONS: &[(&str, &[Setting])] = &[
    ("Change history", &[s::WHO, s::WHY, s::IF_REVISION]),
    ("Connection", &[s::META_URL, s::STORAGE, s::CONFIG]),
    ("PicoMQ version", &super::DIALECT),
    ("Output", &[s::JSON, s::LOG_FORMAT, s::LOG_LEVEL]),
];

/// Applies the layout to `aedile` and all its commands.
pub(super) fn arrange(root: Command) -> Command {
    let root = shared_options_last(root);
    let root = root.mut_subcommand("plugin", |plugin| group_by_task(plugin, PLUGIN_TASKS));
    group_by_task(root, TASKS)
}

fn shared_options_last(mut command: Command) -> Command {
    for &(heading, settings) in SHARED_OPTIONS {
        for setting in settings {
            if command
                .get_arguments()
                .any(|arg| arg.get_id() == setting.name)
            {
                // This also moves the option to the end, which decides the order of the sections.
                command = command.mut_arg(setting.name, |arg| arg.help_heading(heading));
            }
        }
    }
    command.mut_subcommands(shared_options_last)
}

/// Clap has only one heading for subcommands, so the groups are written into its template.
fn group_by_task(command: Command, tasks: &[Task]) -> Command {
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let lengths = command.get_subcommands().map(|it| it.get_name().len());
    let name_width = lengths.max().unwrap_or(0);
    let indent = name_width + 4;
    let line_break = format!("\n{:indent$}", "");

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in tasks {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in *names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let about = about.map(ToString::to_string).unwrap_or_default();
            let about = wrap(&about, WIDTH - indent).join(&line_break);
            let _ = writeln!(
                template,
                "  {literal}{name:name_width$}{literal:#}  {about}"
            );
        }
    }
    let _ = write!(
        template,
        "\n{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::public;

    #[test]
    fn every_command_belongs_to_exactly_one_task() {
        let root = public();
        let plugin = root.find_subcommand("plugin").expect("a command");
        for (command, tasks) in [(&root, TASKS), (plugin, PLUGIN_TASKS)] {
            let mut defined = Vec::from_iter(command.get_subcommands().map(Command::get_name));
            let mut listed = Vec::from_iter(tasks.iter().flat_map(|(_, names)| names.to_vec()));
            defined.sort_unstable();
            listed.sort_unstable();
            assert_eq!(listed, defined);
        }
    }

    #[test]
    fn the_short_help_of_run_fits_one_screen() {
        let help = |flag| {
            public()
                .try_get_matches_from(["aedile", "run", flag])
                .expect_err("help is printed")
                .to_string()
        };
        assert!(help("-h").lines().count() <= 30, "{}", help("-h"));
        assert!(help("--help").contains("--orphan-grace"));
    }

    #[test]
    fn help_shows_tasks_and_own_options_first() {
        let cases: [(&str, &[&str]); 5] = [
            (
                "aedile -h",
                &["Recover data:", "  restore ", "Install:", "--version"],
            ),
            (
                "aedile plugin --help",
                &["Deploy:", "  rollback ", "Distribute:"],
            ),
            (
                "aedile restore -h",
                &["--accept-loss", "--meta-url <", "--json"],
            ),
            (
                "aedile plan -h",
                &["--enable <", "--min-age <", "--meta-url <"],
            ),
            (
                "aedile plugin deploy -h",
                &["--grant <", "--who <", "--storage <"],
            ),
        ];
        for (line, expected) in cases {
            let parsed = public().try_get_matches_from(line.split(' '));
            let help = parsed.expect_err("help is printed").to_string();
            let positions = expected.iter().map(|text| help.find(text).expect(text));
            assert!(positions.is_sorted(), "{line}\n{help}");
        }
    }
}
