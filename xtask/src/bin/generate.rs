//! Writes what is generated from the contract and from the tables of metrics and
//! of settings: `make generated`.

use std::fs;

use xtask::{configuration, contract, metrics, root};

fn main() -> std::io::Result<()> {
    for (path, bytes) in contract::generated() {
        fs::write(root().join(path), bytes)?;
    }
    fs::write(root().join(metrics::PAGE), metrics::page())?;
    fs::write(root().join(configuration::PAGE), configuration::page())
}
