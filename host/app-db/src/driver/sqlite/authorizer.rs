//! Confines statements to their own file. SQLite runs in the node's process.

use rusqlite::ffi::SQLITE_ATTACH;
use rusqlite::hooks::AuthAction;

/// Pragmas that only read, even with an argument.
const REPORTS: &[&str] = &[
    "foreign_key_check",
    "foreign_key_list",
    "index_info",
    "index_list",
    "index_xinfo",
    "integrity_check",
    "quick_check",
    "table_info",
    "table_list",
    "table_xinfo",
];

/// Pragmas that write, even without an argument.
const ACTIONS: &[&str] = &["incremental_vacuum", "optimize", "wal_checkpoint"];

/// Pragmas that a plugin may set. Others affect the whole process, other files, locks or durability.
const SETTINGS: &[&str] = &[
    "analysis_limit",
    "auto_vacuum",
    "defer_foreign_keys",
    "foreign_keys",
    "journal_size_limit",
    "recursive_triggers",
    "secure_delete",
    "user_version",
];

pub(super) const REFUSAL: &str = "a job cannot reach other files, load extensions or set most \
    pragmas, and a query can only read them";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Read,
    Write,
}

pub(super) fn allows(action: &AuthAction<'_>, access: Access) -> bool {
    let is_in =
        |name: &str, list: &[&str]| list.iter().any(|known| name.eq_ignore_ascii_case(known));
    match *action {
        // Plain `VACUUM` attaches a temporary database, and `VACUUM INTO` its target.
        AuthAction::Attach { filename } => filename.is_empty(),
        // The file's name is an expression.
        AuthAction::Unknown { code, .. } => code != SQLITE_ATTACH,
        AuthAction::Function { function_name } => {
            !is_in(function_name, &["load_extension", "fts3_tokenizer"])
        }
        AuthAction::Pragma {
            pragma_name: name,
            pragma_value: value,
        } => {
            if is_in(name, ACTIONS) || (value.is_some() && is_in(name, SETTINGS)) {
                access == Access::Write
            } else {
                value.is_none() || is_in(name, REPORTS)
            }
        }
        _ => true,
    }
}
