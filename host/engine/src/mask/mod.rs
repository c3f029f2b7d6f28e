//! Masks secrets in a plugin's text.
//!
//! Any long enough fragment of a secret is masked, so it does not matter where the plugin or a
//! library has cut or wrapped it. This guards against accidents. A plugin that means to reveal a
//! secret can always encode it in another way.

mod escapes;
#[cfg(test)]
mod tests;
mod whole;

use std::collections::{BTreeMap, HashSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use self::escapes::Reading;
pub use self::whole::overwrite_secrets;
use crate::credentials::MASK;
use crate::text::LINE_BYTES;

/// The length of a fragment. A shorter secret is matched whole.
const FRAGMENT_BYTES: usize = 12;
/// A shorter word or encoding of a secret would also match ordinary text.
const MIN_PART_BYTES: usize = 6;

/// The lengths of what a line break can leave of a secret on one of its sides.
const EDGE_BYTES: std::ops::Range<usize> = 4..FRAGMENT_BYTES;

/// How much of a text is searched. It covers an escaped fragment that straddles the end of a line.
pub(crate) const SEARCHED_BYTES: usize = LINE_BYTES + 32 * FRAGMENT_BYTES;

/// Folded bytes, padded with zeros.
type Fragment = [u8; FRAGMENT_BYTES];

/// The secrets of one tick.
#[derive(Default)]
pub(crate) struct Mask {
    by_length: BTreeMap<usize, HashSet<Fragment>>,
    /// The beginnings and ends of secrets that are too short for a fragment.
    heads: HashSet<Fragment>,
    tails: HashSet<Fragment>,
}

impl Mask {
    pub(crate) fn add(&mut self, secret: &str) {
        // What only looks like an escape is decoded along with the real ones around it.
        for reading in Reading::all(secret.as_bytes()) {
            self.add_fragments(&reading.bytes);
        }
        for (head, tail) in edges(secret.as_bytes()) {
            self.heads.insert(fold(head));
            self.tails.insert(fold(tail));
        }
        let mut parts = encodings(secret.as_bytes());
        parts.extend(credentials(secret));
        if let Some(bytes) = latin1(secret) {
            self.add_fragments(&bytes);
            parts.extend(encodings(&bytes));
        }
        for part in parts {
            if part.len() >= MIN_PART_BYTES {
                self.add_fragments(part.as_bytes());
            }
        }
    }

    fn add_fragments(&mut self, bytes: &[u8]) {
        let length = bytes.len().clamp(1, FRAGMENT_BYTES);
        let fragments = bytes.windows(length).map(fold);
        self.by_length.entry(length).or_default().extend(fragments);
    }

    /// Replaces the secrets in `text`. What lies beyond [`LINE_BYTES`] may be cut off.
    pub(crate) fn apply(&self, text: &mut String) {
        if self.by_length.is_empty() {
            return;
        }
        let is_secret = self.find(&text[..text.floor_char_boundary(SEARCHED_BYTES)]);
        let shown = &text[..text.floor_char_boundary(LINE_BYTES)];
        let mut masked = String::with_capacity(shown.len());
        let mut was_hidden = false;
        for (at, character) in shown.char_indices() {
            let is_hidden = is_secret[at..at + character.len_utf8()].contains(&true);
            if !is_hidden {
                masked.push(character);
            } else if !was_hidden {
                masked.push_str(MASK);
            }
            was_hidden = is_hidden;
        }
        if shown.len() < text.len() {
            masked.push('…');
        }
        *text = masked;
    }

    /// Whether each byte of `text` belongs to a secret.
    fn find(&self, text: &str) -> Vec<bool> {
        let mut is_secret = vec![false; text.len()];
        for reading in Reading::all(text.as_bytes()) {
            for (&length, fragments) in &self.by_length {
                for (at, window) in reading.bytes.windows(length).enumerate() {
                    if fragments.contains(&fold(window)) {
                        is_secret[reading.source_of(at..at + length)].fill(true);
                    }
                }
            }
        }
        for (head, tail) in edges(text.as_bytes()) {
            if self.tails.contains(&fold(head)) {
                is_secret[..head.len()].fill(true);
            }
            if self.heads.contains(&fold(tail)) {
                is_secret[text.len() - tail.len()..].fill(true);
            }
        }
        is_secret
    }
}

/// The first and the last bytes, for each length in [`EDGE_BYTES`].
fn edges(bytes: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    EDGE_BYTES.map_while(|length| Some((bytes.get(..length)?, &bytes[bytes.len() - length..])))
}

fn fold(bytes: &[u8]) -> Fragment {
    let mut fragment = Fragment::default();
    for (folded, &byte) in fragment.iter_mut().zip(bytes) {
        *folded = fold_byte(byte);
    }
    fragment
}

/// Removes the differences of letter case, of the two Base64 alphabets, and of a form's spaces.
fn fold_byte(byte: u8) -> u8 {
    match byte {
        b'-' | b' ' => b'+',
        b'_' => b'/',
        other => other.to_ascii_lowercase(),
    }
}

/// The lines, and the words that may be used on their own, such as the password of a URL or of a
/// JSON object. Ordinary words, such as `client_id` and `Bearer`, are left out.
fn credentials(secret: &str) -> impl Iterator<Item = String> {
    let is_ordinary = |word: &str| word.chars().all(|c| c.is_ascii_alphabetic() || c == '_');
    secret
        .split(|c: char| c.is_whitespace() || "\"':;,=&@".contains(c))
        .filter(move |word| !is_ordinary(word))
        .chain(secret.lines().map(str::trim))
        .map(str::to_owned)
}

/// The secret in Latin-1, if that differs from UTF-8. Basic logins and Python's `ascii` use it.
fn latin1(secret: &str) -> Option<Vec<u8>> {
    let bytes: Option<Vec<u8>> = secret.chars().map(|c| u8::try_from(c).ok()).collect();
    bytes.filter(|bytes| !bytes.is_ascii())
}

/// The secret in hexadecimal, and in Base64 at each alignment that it can have in a longer value,
/// such as the `user:password` of a header.
fn encodings(secret: &[u8]) -> Vec<String> {
    const DIGIT_BITS: usize = 6;
    let mut encodings = vec![hex::encode(secret)];
    for offset in 0..3 {
        let shifted = [&[0; 2][..offset], secret].concat();
        let digits = STANDARD_NO_PAD.encode(&shifted);
        // The digits at either end may also depend on the neighbouring bytes.
        let start = (offset * 8).div_ceil(DIGIT_BITS);
        let end = shifted.len() * 8 / DIGIT_BITS;
        let forms = [digits.get(start..), digits.get(start..end)];
        encodings.extend(forms.into_iter().flatten().map(str::to_owned));
    }
    encodings
}
