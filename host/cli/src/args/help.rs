//! The layout of `--help`: commands are grouped by task, and shared options come last. `-h`
//! leaves out what only PicoMQ needs.

use std::fmt::Write as _;

use clap::{Arg, Command};

use crate::output::wrap::wrap;
use crate::settings::{self as s, Setting};

/// The longest line of help, in columns.
pub(super) const WIDTH: usize = 100;

/// A heading, and the names of the commands below it.
type Task = (&'static str, &'static [&'static str]);

const TASKS: &[Task] = &[
    (
        "Run jobs",
        &[
            "sample", "demo", "check", "plan", "run", "apply", "approve", "export", "plugin",
        ],
    ),
    (
        "Inspect",
        &["status", "usage", "runs", "state", "probe", "bench"],
    ),
    ("Pause and recover", &["lease", "backup", "restore"]),
    ("Resolve alerts", &["store", "clock", "log"]),
    ("Install", &["completions", "man", "uninstall"]),
];

/// The commands that only PicoMQ needs.
const PICOMQ_COMMANDS: &[&str] = &["explain", "hold", "parked", "undelete", "rename"];

/// The options that only PicoMQ needs.
const PICOMQ_OPTIONS: &[Setting] = &[
    s::DIALECT,
    s::TRUST_DIALECT,
    s::SENDER_ID,
    s::TAKE_OVER,
    s::PICOMQ_URL,
    s::PICOMQ_TOKEN,
    s::PICOMQ_CA,
    s::DELETE_RATE,
    s::CONFIRM_EMPTY_STORE,
    s::MIN_AGE,
    s::ORPHAN_GRACE,
    s::ORPHAN_BREAKER_COUNT,
    s::ORPHAN_BREAKER_PERCENT,
    s::UPLOAD_GRACE,
    s::VERSION_GRACE,
    s::WAL_VERSION_GRACE,
    s::RECORDS,
    s::WAL,
    s::COPY_RECORDS,
    s::TRIM_GAPS,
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
    ("PicoMQ version", &super::flags::DIALECT),
    ("Output", &[s::JSON, s::LOG_FORMAT, s::LOG_LEVEL]),
];

/// Applies the layout to `aedile` and all its commands.
pub(super) fn arrange(root: Command) -> Command {
    let root = shared_options_last(root);
    let root = root.mut_subcommands(|command| shorten(command, &[]));
    let root = root.mut_subcommand("plugin", |plugin| group_by_task(plugin, PLUGIN_TASKS));
    let for_picomq = section(&root, ("Only with PicoMQ", PICOMQ_COMMANDS));
    group_by_task(root, TASKS).before_long_help(for_picomq.trim_end().to_owned())
}

/// Hides an option from `-h`. A man page then shows only its long help, so it needs one.
pub(super) fn only_in_long_help(arg: Arg) -> Arg {
    match arg.get_long_help().or(arg.get_help()).cloned() {
        Some(help) => arg.long_help(help).hide_short_help(true),
        None => arg,
    }
}

/// Whether only PicoMQ needs the command at this path.
fn is_for_picomq(path: &[&str]) -> bool {
    path == ["log", "convert"]
        || path
            .first()
            .is_some_and(|word| PICOMQ_COMMANDS.contains(word))
}

/// Takes PicoMQ's options out of the `-h` of every command that also works without it.
fn shorten(command: Command, parents: &[&str]) -> Command {
    let name = command.get_name().to_owned();
    let path = [parents, &[name.as_str()]].concat();
    if is_for_picomq(&path) {
        return command;
    }
    let command = command.mut_args(|arg| {
        if PICOMQ_OPTIONS
            .iter()
            .any(|option| arg.get_id() == option.name)
        {
            only_in_long_help(arg)
        } else {
            arg
        }
    });
    command.mut_subcommands(|below| shorten(below, &path))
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
/// `{before-help}` is the place for a group that only `--help` shows.
fn group_by_task(command: Command, tasks: &[Task]) -> Command {
    let header = command.get_styles().get_header();
    let sections = tasks
        .iter()
        .map(|&task| section(&command, task))
        .collect::<Vec<_>>()
        .join("\n");
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{sections}\n\
         {{before-help}}{header}Options:{header:#}\n{{options}}{{after-help}}"
    );
    command.help_template(template)
}

/// A heading, and a line for each of its commands.
fn section(command: &Command, (heading, names): Task) -> String {
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let lengths = command
        .get_subcommands()
        .map(|command| command.get_name().len());
    let name_width = lengths.max().unwrap_or(0);
    let indent = name_width + 4;
    let line_break = format!("\n{:indent$}", "");

    let mut text = format!("{header}{heading}:{header:#}\n");
    for name in names {
        let about = command.find_subcommand(name).and_then(Command::get_about);
        let about = about.map(ToString::to_string).unwrap_or_default();
        let about = wrap(&about, WIDTH - indent).join(&line_break);
        let _ = writeln!(text, "  {literal}{name:name_width$}{literal:#}  {about}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{descendants, public};

    fn help_of(path: &str, flag: &str) -> String {
        let line = format!("aedile {path} {flag}");
        let parsed = public().try_get_matches_from(line.split_whitespace());
        parsed.expect_err("help is printed").to_string()
    }

    #[test]
    fn short_help_leaves_out_what_only_picomq_needs() {
        const TERMS: [&str; 8] = [
            "picomq",
            "stream",
            "orphan",
            "dialect",
            "destroyed",
            "write-ahead",
            "catalog",
            "grace",
        ];
        for (path, command) in descendants(&public()) {
            // A mere group has no options, and describes all of its commands.
            let words: Vec<_> = path.split(' ').collect();
            if is_for_picomq(&words) || command.is_subcommand_required_set() {
                continue;
            }
            let help = help_of(&path, "-h").replace("without PicoMQ", "");
            for term in TERMS {
                assert!(!help.to_lowercase().contains(term), "{term} is in\n{help}");
            }
        }
        for name in PICOMQ_COMMANDS {
            let lists = |flag| help_of("", flag).contains(&format!("\n  {name} "));
            assert!(lists("--help") && !lists("-h"), "{name}");
        }
        assert!(help_of("log convert", "-h").contains("--dialect"));
    }

    #[test]
    fn long_help_and_man_pages_describe_every_option() {
        for (path, command) in descendants(&public()) {
            let help = help_of(&path, "--help");
            for arg in command.get_arguments() {
                let Some(flag) = arg.get_long() else { continue };
                assert!(help.contains(&format!(" --{flag}")), "{path} --{flag}");
                let is_in_man_page = !arg.is_hide_short_help_set() || arg.get_long_help().is_some();
                assert!(is_in_man_page, "{path} --{flag}");
            }
        }
    }

    #[test]
    fn the_introduction_shows_valid_commands() {
        let about = public().get_long_about().expect("a text").to_string();
        let examples = about.lines().filter_map(|line| line.split_once(" # "));
        let commands = examples.flat_map(|(line, _)| line.split([';', '&']));
        let commands: Vec<_> = commands
            .filter(|line| line.trim().starts_with("aedile "))
            .collect();
        assert!(commands.len() >= 6, "{about}");
        for line in commands {
            public()
                .try_get_matches_from(line.split_whitespace())
                .expect(line);
        }
    }

    #[test]
    fn every_command_belongs_to_exactly_one_task() {
        let root = public();
        let plugin = root.find_subcommand("plugin").expect("a command");
        let all = [TASKS, &[("", PICOMQ_COMMANDS)]].concat();
        for (command, tasks) in [(&root, &all[..]), (plugin, PLUGIN_TASKS)] {
            let mut defined: Vec<_> = command.get_subcommands().map(Command::get_name).collect();
            let mut listed: Vec<_> = tasks.iter().flat_map(|(_, names)| names.to_vec()).collect();
            defined.sort_unstable();
            listed.sort_unstable();
            assert_eq!(listed, defined);
        }
    }

    #[test]
    fn the_short_help_of_run_fits_one_screen() {
        let help = |flag| help_of("run", flag);
        assert!(help("-h").lines().count() <= 30, "{}", help("-h"));
        assert!(help("--help").contains("--orphan-grace"));
    }

    #[test]
    fn help_shows_tasks_and_own_options_first() {
        let cases: [(&str, &[&str]); 5] = [
            (
                "aedile -h",
                &["Pause and recover:", "  restore ", "Install:", "--version"],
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
                "aedile plan --help",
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
