//! Decides from a statement's text what a further attempt may do with it. In doubt, it is a write.

use crate::config::Statement;
use crate::keywords::{is_in_word, keywords, without_leading_comments};

/// What may precede a parenthesis in a statement that writes nothing.
const HARMLESS_CALLS: &str = "AEDILE_SLEEP ALL AND ANY AS AVG BY CAST CHAR COALESCE CONCAT COUNT \
    CURDATE CURRENT_SETTING DATE DATETIME DATE_ADD DATE_SUB DATE_TRUNC DECIMAL EXISTS EXTRACT FILTER \
    FROM GENERATE_SERIES GREATEST IFNULL IN JOIN KEY LAST_INSERT_ID LEAST LENGTH LOWER MAX MIN NOT \
    NOW NULLIF NUMERIC ON OR OVER PG_SLEEP REPLACE ROUND SELECT SLEEP SUM UNIQUE UNIXEPOCH UPPER \
    USING UTC_TIMESTAMP VALUES VARCHAR WHERE";

/// Functions that change only the session.
const SESSION_CALLS: &str = "GET_LOCK PG_ADVISORY_LOCK PG_ADVISORY_LOCK_SHARED PG_ADVISORY_UNLOCK \
    PG_ADVISORY_UNLOCK_ALL PG_TRY_ADVISORY_LOCK RELEASE_LOCK SET_CONFIG";

/// Functions whose result comes from an earlier statement of the session.
const SESSION_READS: &str = "CURRVAL LASTVAL LAST_INSERT_ID LAST_INSERT_ROWID";

const SESSION_PRAGMAS: &str = "ANALYSIS_LIMIT AUTO_VACUUM FOREIGN_KEYS JOURNAL_SIZE_LIMIT \
    RECURSIVE_TRIGGERS SECURE_DELETE";

const WRITES: &str = "DELETE INSERT MERGE UPDATE";

/// What a further attempt does with a statement that has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It runs again, because the new session needs it.
    Setting,
    /// It may run again.
    Repeatable,
    /// It must not run again.
    Write,
}

/// A statement, as far as further attempts are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) role: Role,
    /// Whether it leaves something in the session that could be different after a later write.
    pub(crate) leaves_state: bool,
    /// Whether it reads what an earlier write has left in the session.
    pub(crate) reads_state: bool,
}

pub(crate) fn classify(statements: &[Statement]) -> Vec<Step> {
    let mut temporary_tables = Vec::new();
    let classify = |statement: &Statement| {
        let text = Text::new(statement.text());
        temporary_tables.extend(text.temporary_table().map(str::to_owned));
        let role = text.role(&temporary_tables);
        Step {
            role,
            leaves_state: role != Role::Setting && text.leaves_state(&temporary_tables),
            reads_state: text.has_any(SESSION_READS),
        }
    };
    statements.iter().map(classify).collect()
}

fn is_listed(word: &str, list: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

/// A statement in capitals.
struct Text {
    /// Without its leading comments.
    whole: String,
    /// The same without the strings in single quotes, if it is certain where they end.
    unquoted: String,
    words: Vec<String>,
    /// Whether the databases disagree about where its first word is.
    has_nested_comment: bool,
}

impl Text {
    fn new(statement: &str) -> Self {
        let code = without_leading_comments(statement);
        let mut comments = statement[..statement.len() - code.len()].split("*/");
        let whole = code.to_ascii_uppercase();
        let may_hide_quote = ["\\", "/*", "--", "#", "\""]
            .iter()
            .any(|mark| whole.contains(mark));
        let parts = whole
            .split('\'')
            .step_by(if may_hide_quote { 1 } else { 2 });
        Self {
            unquoted: Vec::from_iter(parts).join(" "),
            words: keywords(code).collect(),
            has_nested_comment: comments.any(|comment| comment.matches("/*").count() > 1),
            whole,
        }
    }

    fn words(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).collect()
    }

    fn has_any(&self, list: &str) -> bool {
        self.words.iter().any(|word| is_listed(word, list))
    }

    fn role(&self, temporary_tables: &[String]) -> Role {
        let repeatable_if = |is_repeatable: bool| {
            if is_repeatable {
                Role::Repeatable
            } else {
                Role::Write
            }
        };
        let only_reads = || self.has_harmless_calls(temporary_tables) && !self.has_any(WRITES);
        match self.words()[..] {
            _ if self.has_nested_comment => Role::Write,
            // MariaDB's `ANALYZE` also runs a statement.
            ["ANALYZE" | "ANALYSE", ..] => {
                repeatable_if(!self.has_any(WRITES) && !self.has_any("REPLACE SELECT WITH"))
            }
            ["VACUUM" | "REINDEX" | "CLUSTER" | "CHECKPOINT" | "OPTIMIZE" | "REPAIR", ..]
            | ["CHECK" | "CHECKSUM" | "FLUSH" | "SHOW", ..]
            | ["REFRESH", "MATERIALIZED", ..]
            | ["DROP", "INDEX", "IF", "EXISTS", ..]
            | ["DROP", "INDEX", "CONCURRENTLY", "IF", "EXISTS", ..]
            | ["DROP", "TEMPORARY", ..]
            // These end with the next transaction.
            | ["SET", "TRANSACTION" | "CONSTRAINTS", ..] => Role::Repeatable,
            ["CREATE", "INDEX", ref rest @ ..] | ["CREATE", "UNIQUE", "INDEX", ref rest @ ..] => {
                let rest = rest.strip_prefix(&["CONCURRENTLY"]).unwrap_or(rest);
                repeatable_if(rest.starts_with(&["IF", "NOT", "EXISTS"]))
            }
            ["PRAGMA", ..] if self.has_any(SESSION_PRAGMAS) => Role::Setting,
            ["PRAGMA", ..] => Role::Repeatable,
            ["SET", "STATEMENT" | "PASSWORD" | "DEFAULT", ..]
            | ["SET", "GLOBAL" | "PERSIST" | "PERSIST_ONLY", ..]
            | ["RESET", "MASTER" | "SLAVE" | "REPLICA" | "BINARY" | "PERSIST" | "QUERY", ..] => {
                Role::Write
            }
            ["SET", ..] if !self.has_harmless_calls(&[]) => Role::Write,
            ["LOAD", ..] if self.unquoted.trim() == "LOAD" => Role::Setting,
            ["SET", ..] if self.computes_variable() => Role::Repeatable,
            ["SET" | "RESET" | "USE" | "DISCARD" | "LISTEN" | "UNLISTEN", ..]
            | ["PREPARE" | "DEALLOCATE", ..] => Role::Setting,
            ["SELECT", ..] if self.has_any(SESSION_CALLS) && self.is_constant(SESSION_CALLS) => {
                Role::Setting
            }
            ["SELECT" | "WITH", ..] => {
                // A query whose rows nothing keeps is there for an effect, as of a view's function.
                let has_effect = self.has_any("FROM INTO") && !self.selects_into_variable();
                repeatable_if(only_reads() && !has_effect)
            }
            ["CREATE", ..] if self.temporary_table().is_some() => repeatable_if(only_reads()),
            ["INSERT", "INTO", ..] if self.fills(temporary_tables) => {
                let writes = self.words.iter().filter(|word| is_listed(word, WRITES));
                repeatable_if(writes.count() == 1 && self.has_harmless_calls(temporary_tables))
            }
            _ => Role::Write,
        }
    }

    fn leaves_state(&self, temporary_tables: &[String]) -> bool {
        let words = self.words();
        let creates_temporary = words.windows(2).any(|pair| {
            is_listed(
                pair[0],
                "CREATE EXISTS GLOBAL INTO LOCAL REPLACE TABLE VIEW",
            ) && is_listed(pair[1], "TEMP TEMPORARY")
        });
        let may_assign = matches!(words[..], ["CALL", ..]) || self.unquoted.contains(":=");
        let may_set_session = match words[..] {
            [
                "SET",
                "STATEMENT" | "PASSWORD" | "DEFAULT" | "TRANSACTION" | "CONSTRAINTS",
                ..,
            ] => false,
            ["SET", "GLOBAL" | "PERSIST" | "PERSIST_ONLY", ..] => self.unquoted.contains(','),
            ["SET" | "DECLARE" | "HANDLER", ..] => true,
            _ => false,
        };
        creates_temporary
            || may_set_session
            || self.has_any("PG_TEMP")
            || self.fills(temporary_tables)
            || self.has_any(SESSION_CALLS)
            || self.selects_into_variable()
            || (may_assign && self.has_user_variable())
    }

    /// The name of the temporary table that it creates.
    fn temporary_table(&self) -> Option<&str> {
        match self.words()[..] {
            [
                "CREATE",
                "TEMP" | "TEMPORARY",
                "TABLE",
                "IF",
                "NOT",
                "EXISTS",
                name,
                ..,
            ]
            | ["CREATE", "TEMP" | "TEMPORARY", "TABLE", name, ..] => Some(name),
            _ => None,
        }
    }

    /// Whether it inserts into one of these tables, and not into a schema of that name.
    fn fills(&self, tables: &[String]) -> bool {
        let parts = self.whole.split(|c: char| c.is_whitespace() || c == '(');
        let target = parts.filter(|part| !part.is_empty()).nth(2);
        self.words().starts_with(&["INSERT", "INTO"])
            && tables.iter().any(|table| Some(&**table) == target)
    }

    fn selects_into_variable(&self) -> bool {
        let mut targets = self.unquoted.split("INTO").skip(1);
        targets.any(|target| target.trim_start().starts_with('@'))
    }

    /// Whether it gives a user variable of MySQL a value that could be different next time.
    fn computes_variable(&self) -> bool {
        self.has_user_variable() && !self.is_constant("")
    }

    fn has_user_variable(&self) -> bool {
        // A role's name can have the sign too.
        let text = self.unquoted.replace("@@", "");
        let mut before_signs = text.rsplit('@').skip(1);
        before_signs.any(|before| before == "SET" || !before.ends_with(is_in_word))
    }

    /// Whether it has only literals, placeholders, variables and these functions.
    fn is_constant(&self, functions: &str) -> bool {
        let is_separator = |c: char| !is_in_word(c) && !matches!(c, '@' | '.' | '$');
        let mut words = self.unquoted.split(is_separator).skip(1);
        words.all(|word| {
            let word = word.strip_prefix("PG_CATALOG.").unwrap_or(word);
            !word.starts_with(char::is_alphabetic)
                || is_listed(word, "FALSE NULL TRUE")
                || is_listed(word, functions)
        })
    }

    /// Whether it calls no function that could write. A table's name precedes its columns.
    fn has_harmless_calls(&self, tables: &[String]) -> bool {
        let mut before_calls = self.whole.rsplit('(').skip(1);
        before_calls.all(|before| {
            let before = before.trim_end();
            let name = before.rsplit(|c| !is_in_word(c) && c != '.').next();
            match name.unwrap_or_default() {
                "" => !before.ends_with(['"', '`', ']', '/', '$']),
                name => {
                    is_listed(name, HARMLESS_CALLS)
                        || is_listed(name, SESSION_CALLS)
                        || tables.iter().any(|table| table == name)
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(statements: &[&str]) -> Step {
        let plain = |text: &&str| Statement::Plain((*text).to_owned());
        let steps = classify(&Vec::from_iter(statements.iter().map(plain)));
        *steps.last().expect("a statement")
    }

    fn check(role: Role, leaves_state: bool, statements: &[&str]) {
        for statement in statements {
            let step = last(&["CREATE TEMP TABLE ids (id int)", statement]);
            let found = (step.role, step.leaves_state);
            assert_eq!(found, (role, leaves_state), "{statement}");
        }
    }

    #[test]
    fn maintenance_and_queries_may_be_repeated() {
        let statements = [
            "-- weekly\nvacuum (analyze) t",
            "ANALYZE TABLE t",
            "REINDEX INDEX CONCURRENTLY i",
            "DROP INDEX CONCURRENTLY IF EXISTS i",
            "CREATE UNIQUE INDEX CONCURRENTLY IF NOT EXISTS i ON t (a)",
            "REFRESH MATERIALIZED VIEW v",
            "PRAGMA wal_checkpoint(TRUNCATE)",
            "SELECT pg_sleep(1)",
            "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
        ];
        check(Role::Repeatable, false, &statements);
    }

    #[test]
    fn settings_are_replayed() {
        let statements = [
            "SET search_path = global_data, 'a@b'",
            "SET SESSION sql_mode = CONCAT(@@sql_mode, ',ANSI')",
            "SET @limit = 5, @name = 'now', @day = ?",
            "USE other",
            "SET ROLE \"jobs@example.iam\"",
            "LOAD 'auto_explain'",
            "RESET ROLE",
            "PRAGMA main.foreign_keys = OFF",
            "SELECT pg_catalog.set_config('app.tenant', $1, false)",
            "SELECT pg_advisory_lock(42)",
        ];
        check(Role::Setting, false, &statements);
    }

    #[test]
    fn whatever_could_write_is_a_write() {
        let statements = [
            "SELECT charge()",
            "SELECT a.charge FROM accounts a",
            "SELECT billing.count (1)",
            "SELECT \"charge\"()",
            "SELECT * INTO copy FROM t",
            "WITH gone AS (DELETE FROM t RETURNING 1) SELECT count(*) FROM gone",
            "ANALYZE FORMAT=JSON UPDATE t SET a = a + 1",
            "EXPLAIN ANALYZE DELETE FROM t",
            "/* /* */ VACUUM */ DELETE FROM t",
            "SET STATEMENT max_statement_time = 1 FOR UPDATE t SET a = 1",
            "SET @@global.read_only = 1",
            "DROP TABLE IF EXISTS t",
            "CREATE INDEX ON t (a)",
            "INSERT INTO ids.other VALUES (1)",
            "INSERT INTO readings (temp, mail) VALUES (@limit, 'a@b')",
            "CALL charge()",
        ];
        check(Role::Write, false, &statements);
    }

    #[test]
    fn computed_session_state_is_recognised() {
        let only_session = [
            "CREATE TEMPORARY TABLE due AS SELECT id FROM t",
            "INSERT INTO ids(id) SELECT id FROM t",
            "SET @cutoff = NOW() - INTERVAL 1 DAY",
            "SET @cutoff = CURRENT_TIMESTAMP",
            "SET /* it's late */ @cutoff = NOW()",
            "SELECT max(id) INTO @last FROM t",
            "SELECT set_config('app.cutoff', now()::text, false)",
        ];
        check(Role::Repeatable, true, &only_session);
        let writes = [
            "SET @charged = charge()",
            "CALL charge(@count)",
            "SET time_zone = zone_of(1)",
            "SET GLOBAL a = 1, SESSION b = 2",
            "CREATE TEMP TABLE gone AS WITH d AS (DELETE FROM t RETURNING id) TABLE d",
            "INSERT INTO ids SELECT charge()",
            "DO $$ BEGIN CREATE TEMP TABLE due (id int); END $$",
        ];
        check(Role::Write, true, &writes);
        assert!(last(&["INSERT INTO t VALUES (LAST_INSERT_ID())"]).reads_state);
    }
}
