//! What is generated from the contract and from the tables of metrics and of
//! settings is what they give.

use xtask::{configuration, contract, files, metrics, read, text};

#[test]
fn what_is_generated_is_up_to_date() {
    let generated = contract::generated();
    for (path, bytes) in &generated {
        assert!(
            read(path) == *bytes,
            "{path} is not what wit/ gives: run `make generated`"
        );
    }
    for path in files(contract::C) {
        let known = generated.iter().any(|(generated, _)| *generated == path);
        assert!(known, "{path} is not generated any more: remove it");
    }
}

#[test]
fn the_page_of_metrics_is_made_from_their_table() {
    assert!(
        text(metrics::PAGE) == metrics::page(),
        "{} is not what the table says: run `make generated`",
        metrics::PAGE
    );
}

#[test]
fn the_page_of_settings_is_made_from_their_table() {
    let page = configuration::page();
    assert!(
        text(configuration::PAGE) == page,
        "{} is not what the table says: run `make generated`",
        configuration::PAGE
    );
    let ttl = "| `--ttl` | `AEDILE_TTL` | DURATION | 10s | How long the lease lasts";
    assert!(page.contains(ttl), "the row of --ttl");
}

#[test]
fn every_item_of_the_contract_has_a_text_on_the_page() {
    let (page, bare) = contract::page();
    assert_eq!(bare, Vec::<String>::new(), "items without a text");
    for item in [
        "`kv-scan: func(",
        "`record report`",
        "`variant answer`",
        "`type object-id = u64`",
    ] {
        assert!(page.contains(item), "{item}");
    }
}
