//! The commands, settings, routes, JSON fields and metrics that the manual shows still exist.
//! `tests/compat/README.md` describes their snapshot.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod declared;
mod fields;
mod sessions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::{env, fs};

use aedile_tests_support::tools;

const SNAPSHOT: &str = "tests/compat/interface.txt";
const HEADER: &str = "# What the manual shows. Edit it, or run `make interface`; see README.md.\n";

/// The members of each item, by its kind and name.
#[derive(Debug, Default, PartialEq)]
struct Interface(BTreeMap<String, BTreeSet<String>>);

impl Interface {
    fn add(&mut self, item: &str, members: impl IntoIterator<Item = impl Into<String>>) {
        let known = self.0.entry(item.to_owned()).or_default();
        known.extend(members.into_iter().map(Into::into));
    }

    fn parse(text: &str) -> Self {
        let mut interface = Self::default();
        for line in text.lines() {
            if !line.is_empty() && !line.starts_with('#') {
                let (item, members) = line.split_once(':').expect(line);
                interface.add(item, members.split_whitespace());
            }
        }
        interface
    }

    fn text(&self) -> String {
        let mut text = HEADER.to_owned();
        for (item, members) in &self.0 {
            write!(text, "{item}:").unwrap();
            for member in members {
                write!(text, " {member}").unwrap();
            }
            text.push('\n');
        }
        text
    }

    /// The items and members that `present` lacks.
    fn lost_in(&self, present: &Self) -> Vec<String> {
        let mut lost = Vec::new();
        for (item, members) in &self.0 {
            match present.0.get(item) {
                Some(kept) => {
                    lost.extend(
                        members
                            .difference(kept)
                            .map(|name| format!("{item}: {name}")),
                    );
                }
                None => lost.push(item.clone()),
            }
        }
        lost
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_in_the_snapshot_has_gone() {
    let mut present = Interface::default();
    declared::add_all(&mut present);
    sessions::add_all(&mut present).await;
    if env::var_os("AEDILE_WRITE_INTERFACE").is_some() {
        let shown = fields::only_shown(&present, &fields::names_in_manual());
        fs::write(tools::root().join(SNAPSHOT), shown.text()).unwrap();
    }

    let snapshot = Interface::parse(&tools::text(SNAPSHOT));
    assert!(snapshot.0.len() > 300, "{SNAPSHOT} is incomplete");
    let lost = snapshot.lost_in(&present);
    assert!(
        lost.is_empty(),
        "programs that follow the manual may use these:\n{}\nIf users gain by their removal, give \
         the upgrade step in the changelog, and edit {SNAPSHOT} or run `make interface`",
        lost.join("\n")
    );
}

#[test]
fn a_removal_or_a_rename_is_a_loss_but_an_addition_is_not() {
    let snapshot = Interface::parse("command a: --old --kept\ncommand b:\nmetric m: gauge\n");
    let present = Interface::parse("command a: --new --kept\ncommand c:\nmetric m: gauge job\n");
    assert_eq!(
        snapshot.lost_in(&present),
        ["command a: --old", "command b"]
    );
    assert_eq!(Interface::parse(&snapshot.text()), snapshot);
}
