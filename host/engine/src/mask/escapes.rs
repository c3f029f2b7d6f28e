//! Decodes the escapes of URLs, HTML, JSON and string literals, keeping each byte's position.

use std::ops::Range;

/// Text is often escaped more than once, as when an error quotes JSON that contains a URL.
const MAX_DEPTH: usize = 3;

/// The digits of the largest code point, in decimal.
const MAX_DIGITS: usize = 7;

const ENTITIES: [(&str, char); 5] = [
    ("&amp;", '&'),
    ("&apos;", '\''),
    ("&gt;", '>'),
    ("&lt;", '<'),
    ("&quot;", '"'),
];

/// A text with some levels of escapes decoded.
#[derive(Default)]
pub(super) struct Reading {
    pub(super) bytes: Vec<u8>,
    /// Where each byte is in the original text.
    sources: Vec<Range<usize>>,
}

impl Reading {
    /// The text as it is, and after each round of decoding that changes it.
    pub(super) fn all(text: &[u8]) -> impl Iterator<Item = Self> {
        let literal = Self {
            bytes: text.to_vec(),
            sources: (0..text.len()).map(|at| at..at + 1).collect(),
        };
        std::iter::successors(Some(literal), Self::decoded).take(1 + MAX_DEPTH)
    }

    /// Where a range of one or more bytes is in the original text.
    pub(super) fn source_of(&self, range: Range<usize>) -> Range<usize> {
        self.sources[range.start].start..self.sources[range.end - 1].end
    }

    fn decoded(&self) -> Option<Self> {
        let mut next = Self::default();
        let mut at = 0;
        while let Some(&byte) = self.bytes.get(at) {
            let rest = &self.bytes[at..];
            let length = if let Some((character, length)) = escaped_character(rest) {
                next.bytes
                    .extend(character.encode_utf8(&mut [0; 4]).bytes());
                length
            } else {
                let (byte, length) = escaped_byte(rest).unwrap_or((byte, 1));
                next.bytes.push(byte);
                length
            };
            next.sources
                .resize(next.bytes.len(), self.source_of(at..at + length));
            at += length;
        }
        (next.bytes != self.bytes).then_some(next)
    }
}

/// The byte that an escape at the start of `text` stands for, and the escape's length.
fn escaped_byte(text: &[u8]) -> Option<(u8, usize)> {
    let hex = |digits: [u8; 2]| u8::try_from(number(&digits, 16)?).ok();
    Some(match *text {
        [b'%', high, low, ..] => (hex([high, low])?, 3),
        [b'\\', b'x', high, low, ..] => (hex([high, low])?, 4),
        [b'\\', b'n', ..] => (b'\n', 2),
        [b'\\', b'r', ..] => (b'\r', 2),
        [b'\\', b't', ..] => (b'\t', 2),
        [b'\\', byte, ..] if byte.is_ascii_punctuation() => (byte, 2),
        _ => return None,
    })
}

/// The same for an escape that stands for a character.
fn escaped_character(text: &[u8]) -> Option<(char, usize)> {
    let code_point = |start: usize, radix, terminator| {
        let mut digits = text[start..].iter().take(MAX_DIGITS + 1);
        let end = start + digits.position(|&byte| byte == terminator)?;
        Some((char::from_u32(number(&text[start..end], radix)?)?, end + 1))
    };
    match text {
        [b'\\', b'u', b'{', ..] => code_point(3, 16, b'}'),
        [b'\\', b'u', ..] => utf16(text),
        [b'&', b'#', b'x', ..] => code_point(3, 16, b';'),
        [b'&', b'#', ..] => code_point(2, 10, b';'),
        [b'&', ..] => ENTITIES
            .into_iter()
            .find(|(name, _)| text.starts_with(name.as_bytes()))
            .map(|(name, character)| (character, name.len())),
        _ => None,
    }
}

/// Decodes JSON's `\uXXXX`, or a surrogate pair of them.
fn utf16(text: &[u8]) -> Option<(char, usize)> {
    const UNIT_BYTES: usize = 6;
    let (escapes, _) = text.as_chunks::<UNIT_BYTES>();
    let units = escapes
        .iter()
        .map_while(|escape| u16::try_from(number(escape.strip_prefix(b"\\u")?, 16)?).ok());
    let character = char::decode_utf16(units).next()?.ok()?;
    Some((character, character.len_utf16() * UNIT_BYTES))
}

fn number(digits: &[u8], radix: u32) -> Option<u32> {
    u32::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()
}
