use std::collections::BTreeMap;

use aedile_plugin::sql::Dialect;
use aedile_plugin::testing::Host;
use serde_json::{Value, json};

use crate::calls::{list, new_record, typed};
use crate::{Behaviours, TABLE};

fn host(table: &Value, case: &Value) -> Host {
    let mut host = Host::new(typed(&table["plugin"]));
    host.kv_prefixes = typed(&table["kv-prefixes"]);
    host.external().append_prefixes = typed(&table["append-prefixes"]);
    host.input = typed(&case["input"]);
    host.database("app").dialect = Dialect::Sqlite;
    let mut ids = BTreeMap::new();
    for line in list(&case["records"]) {
        let name = typed(&line["stream"]);
        let id = *ids.entry(name).or_insert_with(|| host.add_stream(name));
        let mut record = new_record(line);
        for (name, value) in line["headers"].as_object().into_iter().flatten() {
            record = record.with_header(name, typed::<&str>(value));
        }
        host.add_records(id, [record]);
    }
    host
}

#[test]
fn the_fake_host_follows_the_table() {
    let table: Value = TABLE.parse().expect("JSON");
    for (index, case) in table["cases"].as_array().expect("cases").iter().enumerate() {
        let mut host = host(&table, case);
        let config = json!({"case": index}).to_string();
        for _ in case["ticks"].as_array().expect("ticks") {
            assert!(host.tick::<Behaviours>(&config).expect("it agrees").more);
        }
    }
}
