//! Builds a JavaScript or TypeScript plugin.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use super::development::VARIABLE;
use super::{BuildError, Project, run};

const INSTALL: &str = "install Node.js 26 or newer with npm";
/// The tables of `package.json` whose packages must be installed.
const TABLES: [&str; 2] = ["dependencies", "devDependencies"];

/// Installs the packages if they are missing or out of date, and runs the build script.
pub(super) async fn build(project: &Project, development: Option<&Path>) -> Result<(), BuildError> {
    if let Some(install) = install_command(project).await {
        let arguments = [install, "--no-audit", "--include=dev"];
        run(project.command("npm").args(arguments), INSTALL).await?;
    }
    let mut npm = project.command("npm");
    npm.envs(development.map(|directory| (VARIABLE, directory)));
    run(npm.args(["run", "build"]), INSTALL).await
}

/// Whether the SDK's script is the last step of the build, so that no other needs the module.
pub(super) fn ends_with_sdk(project: &Project) -> bool {
    let package = read(&project.root.join("package.json")).unwrap_or_default();
    let scripts = &package["scripts"];
    let build = scripts["build"].as_str().unwrap_or_default();
    let last = build.rsplit("&&").next().unwrap_or_default();
    let ["node", script, _, _] = last.split_whitespace().collect::<Vec<_>>()[..] else {
        return false;
    };
    project
        .root
        .join(script)
        .with_file_name("development.mjs")
        .is_file()
        && build.matches(script).count() == 1
        && scripts["postbuild"].is_null()
}

/// The npm command that brings `node_modules` up to date, unless it already is.
async fn install_command(project: &Project) -> Option<&'static str> {
    let package = read(&project.root.join("package.json"))?;
    let mut listed = TABLES.iter().flat_map(|table| entries(&package[table]));
    let installed = |name: &str| project.find_upward(&format!("node_modules/{name}"));
    let missing = listed.any(|(name, _)| installed(name).is_none());

    let Some(lock) = read(&project.root.join("package-lock.json")) else {
        // Packages from another package manager cannot be checked with npm.
        let from_npm = installed(".package-lock.json").is_some();
        let outdated = missing || (from_npm && !versions_match(project).await);
        return outdated.then_some("install");
    };
    let locked = &lock["packages"];
    for table in TABLES {
        let (wanted, recorded) = (&package[table], &locked[""][table]);
        if entries(wanted).any(|(name, range)| recorded[name] != *range) {
            return Some("install");
        }
    }
    let mut packages = entries(locked).filter(|(path, _)| path.starts_with("node_modules/"));
    let outdated = packages.any(|(path, entry)| {
        let found = read(&project.root.join(path).join("package.json"));
        entry["link"] != true && found.is_some_and(|found| found["version"] != entry["version"])
    });
    (missing || outdated).then_some("ci")
}

async fn versions_match(project: &Project) -> bool {
    let mut list = project.command("npm");
    list.arg("ls").stdout(Stdio::null()).stderr(Stdio::null());
    run(&mut list, INSTALL).await.is_ok()
}

/// Returns `None` for a missing or invalid file, which is for npm to report.
fn read(path: &Path) -> Option<Value> {
    serde_json::from_str(&aedile_supply::file::read_text(path).ok()?).ok()
}

fn entries(table: &Value) -> impl Iterator<Item = (&String, &Value)> {
    table.as_object().into_iter().flatten()
}
