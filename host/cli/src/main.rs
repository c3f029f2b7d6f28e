//! The `aedile` executable.

fn main() -> std::process::ExitCode {
    aedile::main()
}
