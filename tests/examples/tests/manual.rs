//! The plugins in the manual build, and give the output that their pages show.

use aedile_tests_support::manual::follow;

#[test]
fn first_plugin() {
    follow("docs/plugins/first-plugin.md");
}

#[test]
fn recipes() {
    follow("docs/plugins/recipes.md");
}

#[test]
fn row_archive() {
    follow("examples/python-row-archive/README.md");
}

#[test]
fn picomq_recipes() {
    follow("docs/plugins/picomq-recipes.md");
}

#[test]
fn readme() {
    follow("README.md");
}
