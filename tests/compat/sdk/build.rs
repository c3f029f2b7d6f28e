//! Extracts the snippets for `lib.rs`.

#[path = "../snippets.rs"]
mod snippets;

/// The parameters are the variables that a snippet may take for granted.
const SIGNATURE: &str = "fn snippet(host: &mut impl Host, input: String) -> Result<(), Error>";

fn main() {
    snippets::extract(|page| !snippets::is_about_embedding(page), SIGNATURE);
}
