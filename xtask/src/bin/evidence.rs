//! Writes what is claimed and what holds it: `make evidence`.

use std::fs;

use xtask::{evidence, issues, root};

fn main() -> std::io::Result<()> {
    for (path, text) in [
        (issues::PAGE, issues::page()),
        (evidence::PAGE, evidence::page()),
    ] {
        fs::write(root().join(path), text)?;
    }
    Ok(())
}
