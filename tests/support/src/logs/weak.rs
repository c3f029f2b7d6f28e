//! Plausible but unsafe statements, each lacking one of the client's safeguards. Tests run them
//! on a direct connection to show that they fail where the client does not. The client uses
//! none of them.

use aedile_state::{State, codec};

use super::literal;
use crate::databases::{Kind, Raw};

/// An append that checks its index inside the insert. PostgreSQL evaluates the check against
/// data from before the insert blocked.
pub fn judged_inside(kind: Kind, index: i64, payload: &[u8]) -> String {
    format!(
        "INSERT INTO meta_log (idx, payload) SELECT {index}, {} WHERE NOT EXISTS \
         (SELECT 1 FROM meta_snapshot WHERE id = 0 AND applied_idx >= {index})",
        literal(kind, payload)
    )
}

/// A plain insert that does not check what precedes the row.
pub fn plain(kind: Kind, index: i64, payload: &[u8]) -> String {
    format!(
        "INSERT INTO meta_log (idx, payload) VALUES ({index}, {})",
        literal(kind, payload)
    )
}

/// A separate query that counts the snapshots covering `index`, which forbid an append there.
pub fn covering(index: i64) -> String {
    format!("SELECT count(*) FROM meta_snapshot WHERE id = 0 AND applied_idx >= {index}")
}

/// A query that counts the lease rows matching a term, without locking them.
pub fn standing(holder: &str, epoch: u64) -> String {
    format!(
        "SELECT count(*) FROM meta_lease WHERE id = 0 AND holder = '{holder}' AND epoch = {epoch}"
    )
}

/// Applies the rows after `applied` without checking for a newer snapshot.
///
/// # Panics
/// The database fails.
pub async fn read_on(raw: &mut Raw, state: &mut State, applied: i64) {
    let rows = raw.rows_after(applied).await.expect("rows");
    for (_, payload) in rows {
        for command in codec::decode_batch(&payload).expect("a row") {
            let _ = state.apply(&command);
        }
    }
}
