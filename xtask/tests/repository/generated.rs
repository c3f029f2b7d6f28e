//! Generated files match their sources.

use xtask::{configuration, contract, files, generated, read};

#[test]
fn generated_files_are_up_to_date() {
    let generated = generated();
    for (path, bytes) in &generated {
        assert!(
            read(path) == *bytes,
            "{path} is stale: run `make generated`"
        );
    }
    for path in files(contract::C) {
        let known = generated.iter().any(|(generated, _)| *generated == path);
        assert!(known, "{path} is no longer generated: remove it");
    }
}

#[test]
fn a_setting_is_listed_with_its_variable_type_and_default() {
    assert!(configuration::page().contains("| `--ttl` | `AEDILE_TTL` | DURATION | 10s |"));
}

#[test]
fn the_wit_reference_documents_every_item() {
    let (page, undocumented) = contract::page();
    assert!(undocumented.is_empty(), "{undocumented:#?}");
    for item in [
        "`kv-scan: func(",
        "`report`",
        "`answer`",
        "[Types](../../wit/types.wit): `object-id`",
    ] {
        assert!(page.contains(item), "{item}");
    }
}
