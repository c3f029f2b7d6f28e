//! The databases' own command-line clients.

use std::process::{Command, Output};

use url::Url;

use super::{Case, Mode, Outcome};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client {
    Psql,
    Mariadb,
    Sqlite3,
}

impl Client {
    /// Runs a case's statements, up to the first error.
    pub(super) fn command(self, url: &str, case: &Case) -> Command {
        let mut statements = case.statements.to_vec();
        if case.mode == Mode::Transaction {
            statements = [&["BEGIN"], case.statements, &["COMMIT"]].concat();
        }
        self.run(url, &statements)
    }

    fn run(self, url: &str, statements: &[&str]) -> Command {
        let mut command = Command::new(format!("{self:?}").to_lowercase());
        match self {
            Self::Psql => command
                .args(["-XqAt", "-v", "ON_ERROR_STOP=1", url])
                .args(statements.iter().flat_map(|statement| ["-c", statement])),
            Self::Mariadb => command
                .args(mariadb_flags(url))
                .args(["-e", &statements.join(";\n")]),
            Self::Sqlite3 => command
                .args(["-bail", "-init", "/dev/null"])
                .arg(
                    url.strip_prefix("sqlite:")
                        .unwrap()
                        .trim_start_matches("//"),
                )
                .args(statements),
        };
        command
    }

    pub(super) fn outcome(self, output: &Output) -> Outcome {
        let (stream, mark) = match self {
            Self::Psql => (&output.stderr, "WARNING:"),
            Self::Mariadb | Self::Sqlite3 => (&output.stdout, " (Code "),
        };
        if !output.status.success() {
            Outcome::Error
        } else if String::from_utf8_lossy(stream).contains(mark) {
            Outcome::Warning
        } else {
            Outcome::Clean
        }
    }

    /// Runs statements that must succeed, and returns their output.
    pub(super) fn ask(self, url: &str, statements: &[&str]) -> String {
        succeed(self.run(url, statements))
    }

    /// The schema and the rows, without the table of keys.
    pub(super) fn dump(self, url: &str) -> String {
        match self {
            Self::Psql => {
                let mut dump = Command::new("pg_dump");
                dump.args(["--exclude-table=*.aedile_transaction_key", url]);
                let dump = succeed(dump);
                // A dump has a random key, and leaves out invalid indexes and locks.
                let lines = dump.lines().filter(|line| !line.contains("restrict "));
                let hidden = [
                    "SELECT 'invalid', indexrelid::regclass FROM pg_index WHERE NOT indisvalid",
                    "SELECT 'lock', objid FROM pg_locks l JOIN pg_database d ON d.oid = l.database \
                     WHERE locktype = 'advisory' AND datname = current_database()",
                ];
                lines.collect::<Vec<_>>().join("\n") + &self.ask(url, &hidden)
            }
            Self::Mariadb => {
                let tables = self.ask(url, &["SHOW TABLES"]);
                let show = |table| format!("SHOW CREATE TABLE {table}; SELECT * FROM {table}");
                let own = tables.lines().filter(|name| !name.starts_with("aedile_"));
                self.ask(url, &[&own.map(show).collect::<Vec<_>>().join(";")])
            }
            Self::Sqlite3 => {
                let dump = self.ask(url, &[".dump"]);
                let lines = dump.lines().filter(|line| !line.contains("aedile_"));
                lines.collect::<Vec<_>>().join("\n")
            }
        }
    }

    pub(super) fn begin_snapshot(self) -> &'static str {
        match self {
            Self::Psql => "BEGIN ISOLATION LEVEL REPEATABLE READ",
            Self::Mariadb | Self::Sqlite3 => "BEGIN",
        }
    }

    /// Counts the database's statements that have waited for a lock for four seconds.
    pub(super) fn long_waits(self) -> &'static str {
        match self {
            Self::Psql => {
                "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
                 AND wait_event_type = 'Lock' AND now() - query_start > '4s'"
            }
            Self::Mariadb => {
                "SELECT count(*) FROM information_schema.processlist WHERE db = DATABASE() \
                 AND state LIKE 'Waiting for%' AND time > 4"
            }
            Self::Sqlite3 => "SELECT 0",
        }
    }
}

/// The client takes no URL.
fn mariadb_flags(url: &str) -> Vec<String> {
    let url = Url::parse(url).unwrap();
    let mut flags = vec![
        "--no-defaults".to_owned(),
        "-NB".to_owned(),
        "--show-warnings".to_owned(),
        "--default-character-set=utf8mb4".to_owned(),
        format!("--host={}", url.host_str().unwrap()),
        format!("--port={}", url.port().unwrap_or(3306)),
        format!("--user={}", url.username()),
        format!("--password={}", url.password().unwrap_or_default()),
        format!("--database={}", &url.path()[1..]),
    ];
    flags.extend(url.query_pairs().filter_map(|(key, value)| match &*key {
        "timezone" => Some(format!("--init-command=SET time_zone = '{value}'")),
        "collation" => Some(format!("--init-command=SET NAMES utf8mb4 COLLATE {value}")),
        _ => None,
    }));
    flags
}

fn succeed(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
