//! Regenerates this crate's `openapi.json`; run by `make generated`.

fn main() -> std::io::Result<()> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json");
    std::fs::write(path, aedile_admin::generate_openapi())
}
