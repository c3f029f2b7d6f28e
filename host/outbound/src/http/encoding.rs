//! Decompresses the body of a response.

use std::io::{self, Read};

use flate2::bufread::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};

/// Each layer can cost as much as a body of the largest size.
const MAX_LAYERS: usize = 5;
/// 8 MiB, the largest window that zstd may use in HTTP.
const ZSTD_WINDOW_LOG: u32 = 23;
/// The first seven bits of a nonstandard Brotli stream, whose window can be 1 GiB.
const BROTLI_LARGE_WINDOW: u8 = 0x11;
const BROTLI_BUFFER_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug)]
enum Coding {
    Gzip,
    Deflate,
    Brotli,
    Zstd,
}

#[derive(Debug)]
pub(super) enum DecodeError {
    TooLarge,
    Invalid(io::Error),
}

/// The codings of a body, in the order in which the server applied them.
#[derive(Debug)]
pub(super) struct Encoding(Vec<Coding>);

impl Encoding {
    /// Reads the values of `Content-Encoding`. Returns `None` if a coding is unknown.
    pub(super) fn parse(values: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Option<Self> {
        let mut codings = Vec::new();
        for value in values {
            for name in value.as_ref().split(|&byte| byte == b',') {
                codings.push(match &*name.trim_ascii().to_ascii_lowercase() {
                    b"" | b"identity" => continue,
                    b"gzip" | b"x-gzip" => Coding::Gzip,
                    b"deflate" => Coding::Deflate,
                    b"br" => Coding::Brotli,
                    b"zstd" => Coding::Zstd,
                    _ => return None,
                });
            }
        }
        Some(Self(codings))
    }

    pub(super) fn is_identity(&self) -> bool {
        self.0.is_empty()
    }

    /// Stops as soon as a layer exceeds `max_bytes`.
    pub(super) fn decode(&self, body: Vec<u8>, max_bytes: usize) -> Result<Vec<u8>, DecodeError> {
        // A 304, or the response to `HEAD`, describes a body that it does not have.
        if body.is_empty() {
            return Ok(body);
        }
        if self.0.len() > MAX_LAYERS {
            let reason = format!("it has more than {MAX_LAYERS} codings");
            return Err(DecodeError::Invalid(io::Error::other(reason)));
        }
        self.0.iter().rev().try_fold(body, |body, coding| {
            let mut decoded = Vec::new();
            let reader = coding.reader(&body).map_err(DecodeError::Invalid)?;
            let mut limited = reader.take((max_bytes as u64).saturating_add(1));
            limited
                .read_to_end(&mut decoded)
                .map_err(DecodeError::Invalid)?;
            if decoded.len() > max_bytes {
                return Err(DecodeError::TooLarge);
            }
            Ok(decoded)
        })
    }
}

impl Coding {
    fn reader(self, body: &[u8]) -> io::Result<Box<dyn Read + '_>> {
        let first = body.first().copied().unwrap_or_default();
        let has_zlib_header = first & 0x0f == 8;
        Ok(match self {
            Self::Gzip => Box::new(MultiGzDecoder::new(body)),
            Self::Deflate if has_zlib_header => Box::new(ZlibDecoder::new(body)),
            // Some servers leave the header out, and clients accept that.
            Self::Deflate => Box::new(DeflateDecoder::new(body)),
            Self::Brotli if first & 0x7f == BROTLI_LARGE_WINDOW => {
                return Err(io::Error::other("its Brotli window is too large"));
            }
            Self::Brotli => Box::new(brotli_decompressor::Decompressor::new(
                body,
                BROTLI_BUFFER_BYTES,
            )),
            Self::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(body)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG)?;
                Box::new(decoder)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::{DeflateEncoder, GzEncoder, ZlibEncoder};
    use proptest::prelude::*;

    use super::*;

    const TEXT: &[u8] = &[b'a'; 1000];

    fn read(mut encoder: impl Read) -> Vec<u8> {
        let mut bytes = Vec::new();
        encoder.read_to_end(&mut bytes).unwrap();
        bytes
    }

    fn samples() -> [(Encoding, Vec<u8>); 6] {
        let level = Compression::default();
        let zlib = read(ZlibEncoder::new(TEXT, level));
        [
            ("GZIP", read(GzEncoder::new(TEXT, level))),
            ("deflate, gzip", read(GzEncoder::new(&*zlib, level))),
            ("deflate", zlib.clone()),
            ("deflate", read(DeflateEncoder::new(TEXT, level))),
            ("br", hex::decode("1be703f825c2a2b1402034").unwrap()),
            ("zstd", zstd::encode_all(TEXT, 0).unwrap()),
        ]
        .map(|(name, body)| (Encoding::parse([name]).unwrap(), body))
    }

    #[test]
    fn the_limit_applies_to_the_decoded_body() {
        for (encoding, body) in samples() {
            assert_eq!(encoding.decode(body.clone(), TEXT.len()).unwrap(), TEXT);
            let result = encoding.decode(body, TEXT.len() - 1);
            assert!(matches!(result, Err(DecodeError::TooLarge)), "{encoding:?}");
        }
    }

    #[test]
    fn a_truncated_body_is_an_error() {
        for (encoding, mut body) in samples() {
            body.truncate(body.len() / 2);
            let result = encoding.decode(body, TEXT.len());
            assert!(
                matches!(result, Err(DecodeError::Invalid(_))),
                "{encoding:?}"
            );
        }
    }

    proptest! {
        #[test]
        fn a_damaged_body_obeys_the_limit(at: prop::sample::Index, byte: u8) {
            for (encoding, mut body) in samples() {
                *at.get_mut(&mut body) = byte;
                let decoded = encoding.decode(body, TEXT.len()).unwrap_or_default();
                prop_assert!(decoded.len() <= TEXT.len());
            }
        }
    }
}
