//! Repository tasks: `cargo run -p xtask -- COMMAND`.

use std::process::ExitCode;
use std::{env, fs, io};

use xtask::{generated, mutants, root};

const USAGE: &str = "\
Usage: xtask COMMAND [ARGUMENTS]

Commands:
  generate  Write the reference pages, OpenAPI document, long-run results, C bindings and SDK lists
  mutants   Record the results of `make mutants`, then generate
  servers   Run the arguments as a command, with PostgreSQL and MariaDB started once for all tests";

fn generate() -> io::Result<()> {
    for (path, bytes) in generated() {
        fs::write(root().join(&path), bytes)
            .map_err(|error| io::Error::other(format!("cannot write {path}: {error}")))?;
    }
    Ok(())
}

fn main() -> ExitCode {
    let arguments: Vec<_> = env::args_os().skip(1).collect();
    let result = match arguments.as_slice() {
        [command] if command == "generate" => generate(),
        [command] if command == "mutants" => mutants::record().and_then(|()| generate()),
        [command, program, rest @ ..] if command == "servers" => {
            aedile_tests_support::databases::with_servers(
                std::process::Command::new(program).args(rest),
            )
        }
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Err(error) = result {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
