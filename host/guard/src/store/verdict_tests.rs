//! The decision table of [`judge_store`], at each boundary.

use aedile_state::ObjectId;

use super::verdict::{Evidence, Finding, Recorded, judge_store};

/// One character per live object, oldest first: `=` matches, `x` has another size
/// and `-` is missing.
fn sampled(objects: &str) -> Evidence {
    let mut evidence = Evidence::default();
    for (id, found) in (0..).map(ObjectId).zip(objects.chars()) {
        if found == '-' {
            evidence.missing.push(id);
        } else {
            evidence.present += 1;
            evidence.has_keys = true;
            evidence.compared.insert(id, found == '=');
        }
    }
    evidence
}

#[test]
fn neither_record_nor_confirmation_overrides_contrary_evidence() {
    let id = ObjectId(9);
    let ahead = Evidence {
        unissued: Some(id),
        ..sampled("====")
    };
    for (evidence, finding) in [
        (sampled("="), Finding::Verified),
        (sampled("x"), Finding::WrongSizes),
        (sampled("==x"), Finding::Verified),
        (sampled("===xx"), Finding::WrongSizes),
        (sampled("xxxxxxx=x==============="), Finding::Verified),
        (sampled("xxxxxxxx================"), Finding::WrongSizes),
        (sampled("==--"), Finding::Verified),
        (sampled("==---"), Finding::MostlyMissing),
        (sampled("-"), Finding::MostlyMissing),
        (ahead, Finding::UnissuedId(id)),
    ] {
        assert_eq!(judge_store(&evidence), finding, "{evidence:?}");
        let vouched = Evidence {
            recorded: Recorded::ThisStore,
            attested: true,
            concurrent_cleaner: true,
            ..evidence
        };
        assert_eq!(judge_store(&vouched), finding, "{vouched:?}");
    }
}

#[test]
fn matching_objects_do_not_override_the_record() {
    let evidence = Evidence {
        recorded: Recorded::OtherStore("s3://old".to_owned()),
        attested: true,
        ..sampled("====")
    };
    assert_eq!(judge_store(&evidence), Finding::OtherLocation);
}

#[test]
fn without_objects_to_compare_only_a_record_or_an_operator_identifies_the_store() {
    use Finding::{NothingToDelete, Unproven, Verified};
    for (facts, finding) in [
        ("", NothingToDelete),
        ("keys present", Unproven),
        ("keys present absent concurrent", Unproven),
        ("keys absent", Unproven),
        ("absent concurrent", NothingToDelete),
        ("absent recorded", Unproven),
        ("keys absent recorded", Verified),
        ("absent attested", Verified),
    ] {
        let has = |fact| facts.contains(fact);
        let evidence = Evidence {
            has_keys: has("keys"),
            marked_present: has("present"),
            marked_absent: has("absent").then_some(ObjectId(1)).into_iter().collect(),
            concurrent_cleaner: has("concurrent"),
            attested: has("attested"),
            recorded: if has("recorded") {
                Recorded::ThisStore
            } else {
                Recorded::Nothing
            },
            ..Evidence::default()
        };
        assert_eq!(judge_store(&evidence), finding, "{facts}");
    }
}
