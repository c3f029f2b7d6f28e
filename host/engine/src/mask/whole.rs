//! Masks whole secrets in data that a plugin is to parse. Fragments would also match other data,
//! such as the first part of every JSON Web Token.

use super::escapes::Reading;
use super::{encodings, fold_byte};

/// A reading takes many times the memory of its text, so long data is searched in pieces.
const PIECE_BYTES: usize = 64 << 10;
/// The most bytes that nested escapes make of one.
const ESCAPED_BYTES: usize = 32;

/// Overwrites each secret in `data` with as many asterisks, in every spelling that a log masks.
pub fn overwrite_secrets(secrets: &[&[u8]], data: &[u8]) -> Vec<u8> {
    let mut masked = data.to_vec();
    let spellings = secrets.iter().flat_map(|secret| {
        let encoded = encodings(secret).into_iter().map(String::into_bytes);
        encoded.chain([secret.to_vec()])
    });
    let spellings: Vec<Vec<u8>> = spellings
        .filter(|spelling| !spelling.is_empty())
        .map(|spelling| spelling.into_iter().map(fold_byte).collect())
        .collect();
    let Some(longest) = spellings.iter().map(Vec::len).max() else {
        return masked;
    };
    // It searches the original, so that masking one secret cannot hide an overlapping one.
    for start in (0..data.len()).step_by(PIECE_BYTES) {
        let end = data
            .len()
            .min(start + PIECE_BYTES + longest * ESCAPED_BYTES);
        for reading in Reading::all(&data[start..end]) {
            let folded: Vec<_> = reading.bytes.iter().copied().map(fold_byte).collect();
            for spelling in &spellings {
                let windows = folded.windows(spelling.len()).enumerate();
                for (at, _) in windows.filter(|(_, window)| window.iter().eq(spelling)) {
                    masked[start..][reading.source_of(at..at + spelling.len())].fill(b'*');
                }
            }
        }
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_between_two_pieces_is_masked_but_a_fragment_is_not() {
        let secret = b"Zq7vK2mXw9Lp4Rt8Yb3Nc6Hd";
        let filler = vec![b'.'; PIECE_BYTES - 5];
        let data = [&filler[..], secret, b" ", &secret[..20]].concat();
        let expected = [&filler[..], &[b'*'; 24], b" ", &secret[..20]].concat();
        assert!(overwrite_secrets(&[secret], &data) == expected);
    }
}
