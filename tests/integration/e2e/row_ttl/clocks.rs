//! A cluster whose clock differs from that of the table's server.

use aedile_tests_support::databases::Kind;
use serde_json::json;

use super::fixture::Fixture;

aedile_tests_support::for_each_server!(a_row_expires_only_when_it_is_old_by_both_clocks);

async fn a_row_expires_only_when_it_is_old_by_both_clocks(kind: Kind) {
    for (offset, remaining) in [("+365d", &[1][..]), ("-365d", &[1, 20])] {
        let mut fixture = Fixture::new(kind).await;
        fixture.offset_clock(offset);
        // A row's number is its age in days by the server's clock.
        let rows = [1, 20, 400].map(|n| format!("({n}, now() - INTERVAL '{n}' DAY)"));
        let create = "CREATE TABLE t (n bigint PRIMARY KEY, seen LOCAL_TIME)";
        let insert = format!("INSERT INTO t VALUES {}", rows.join(", "));
        fixture.sql(&format!("{create}; {insert}")).await;

        fixture.expire(&json!({"ttl": "10d"})).await;
        assert_eq!(fixture.rows("t").await, remaining, "{offset}");
    }
}
