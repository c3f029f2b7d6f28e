//! The plugins in the manual build, and give the output that their pages show.

use aedile_tests_support::manual::follow;
use aedile_tests_support::tools::text;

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
fn the_readme_shows_the_tested_plugin() {
    let readme = text("README.md");
    let (_, rest) = readme.split_once("```python\n").expect("a plugin");
    let (plugin, _) = rest.split_once("```").expect("its end");
    assert!(text("docs/plugins/first-plugin.md").contains(&format!("\"plugin.py\"\n{plugin}```")));
}
