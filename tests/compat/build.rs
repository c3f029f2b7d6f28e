//! Extracts the snippets for `lib.rs`.

mod snippets;

/// The parameters are the variables that a snippet may take for granted.
const SIGNATURE: &str =
    "async fn snippet(mut node: Node, mut cluster: Cluster, wasm: Vec<u8>) -> anyhow::Result<()>";

fn main() {
    snippets::extract(snippets::is_about_embedding, SIGNATURE);
}
