//! Finds a missing privilege on a column's sequence, which the server checks only when it takes a
//! value.

use super::Postgres;
use crate::driver::{Begin, Connection as _};
use crate::lexer::Cursor;
use crate::{Dialect, Error, Remark, Rows, Value};

/// A sequence that the expressions `$1` take values from, but the login may not. An identity column
/// needs no privilege, and its call has no cast. Resolving a name would need one on its schema.
const DENIED: &str = "SELECT seqrelid::regclass::text FROM pg_catalog.pg_sequence \
    WHERE strpos($1, format('nextval(%L::regclass)', seqrelid::regclass)) > 0 \
    AND NOT has_sequence_privilege(seqrelid, 'USAGE, UPDATE') LIMIT 1";

/// The defaults of the relation `$1` and, if it is a view, of those behind it.
const DEFAULTS: &str = "WITH RECURSIVE written(id) AS (SELECT to_regclass($1)::oid \
      UNION SELECT refobjid FROM written JOIN pg_catalog.pg_rewrite r ON ev_class = id \
      JOIN pg_catalog.pg_depend ON classid = r.tableoid AND objid = r.oid \
      WHERE refclassid = 'pg_catalog.pg_class'::regclass) \
    SELECT pg_get_expr(adbin, adrelid) FROM pg_catalog.pg_attrdef JOIN written ON adrelid = id";

pub(super) fn may_use_defaults(text: &str) -> bool {
    let sql = Cursor::new(text, Dialect::Postgres);
    sql.finds("INSERT") || sql.finds("DEFAULT")
}

/// The tables whose defaults the statement may use although its plan does not show them. A plan
/// omits the actions of `MERGE`, and the rows of `VALUES`.
fn tables_with_hidden_defaults(text: &str) -> Vec<String> {
    let mut sql = Cursor::new(text, Dialect::Postgres);
    let mut tables = Vec::new();
    if !sql.finds("THEN INSERT") && !sql.finds("DEFAULT") {
        return tables;
    }
    loop {
        if sql.accept_any(&["INSERT INTO", "MERGE INTO ONLY", "MERGE INTO"]) {
            tables.extend(sql.name());
        } else if sql.token().is_none() {
            return tables;
        }
    }
}

impl Postgres {
    /// Fails if this verbose plan uses such a sequence.
    pub(super) async fn check_sequences(&mut self, plan: &Rows) -> Result<(), Error> {
        let Some(sequence) = self.denied_sequence(plan).await? else {
            return Ok(());
        };
        let message = format!(
            "permission denied for sequence {sequence}; have its owner run: GRANT USAGE ON \
             SEQUENCE {sequence} TO {}",
            self.server.login
        );
        Err(Error::of_sqlstate("42501", message))
    }

    /// Names such a sequence if the plan cannot show whether the statement uses it.
    pub(super) async fn doubtful_sequence(&mut self, text: &str) -> Result<Option<Remark>, Error> {
        for table in tables_with_hidden_defaults(text) {
            self.begin(Begin::ReadOnly).await?;
            let defaults = self.client.ask(DEFAULTS, &[Value::Text(table)]).await?;
            let denied = self.denied_sequence(&defaults).await?;
            self.rollback().await;
            if let Some(sequence) = denied {
                return Ok(Some(Remark::MayUseSequence(sequence)));
            }
        }
        Ok(None)
    }

    async fn denied_sequence(&mut self, expressions: &Rows) -> Result<Option<String>, Error> {
        let texts = expressions.rows.iter().flatten().filter_map(Value::as_str);
        let calls: String = texts.filter(|text| text.contains("nextval(")).collect();
        if calls.is_empty() {
            return Ok(None);
        }
        let denied = self.client.ask(DENIED, &[Value::Text(calls)]).await?;
        Ok(denied.text(0).map(str::to_owned))
    }
}
