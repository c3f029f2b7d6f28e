//! The commands on every dialect of PicoMQ.

use aedile_state::Dialect::{Base, Kafka, Proposer, Retention};
use aedile_tests_support::guests::modules::Module;
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::{Cluster, key};

#[test]
fn every_command_works_on_every_dialect() {
    for dialect in [Base, Kafka, Proposer, Retention] {
        let mut cluster = Cluster::new(dialect, 6);
        cluster.mark([4, 5]);
        cluster.verify_dialect();
        let status = cluster.json(0, &format!("status --dialect {dialect}"));
        assert_eq!(status["dialect"]["name"], dialect.name());
        assert_contains(
            &cluster.aedile(0, "check"),
            "not verified against a snapshot yet",
        );
        cluster.aedile(5, "hold add 5");
        assert_contains(&cluster.aedile(0, "plan"), "40000000/DEFAULT/4");
        cluster.leading("anna", if dialect == Kafka { "--take-over" } else { "" });
        for version in ["0.1.0", "0.2.0"] {
            let file = cluster.module(&Module::noter("noter", version, "version", version));
            cluster.aedile(0, &format!("plugin deploy {file} --grant commands.put-kv"));
            cluster.wait_for_value(&key("noter", "version"), version);
        }
        cluster.wait_for_marks(&[5]);
        assert_contains(&cluster.aedile(0, "explain 4"), "by Aedile, 1 mark cleaned");
        assert_eq!(cluster.stored_below(6), [0, 1, 2, 3, 5]);
    }
}
