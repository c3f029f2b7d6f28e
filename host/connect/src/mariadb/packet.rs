//! The framing of MySQL's protocol.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

const HEADER_BYTES: usize = 4;

/// A packet of this length is continued by the next one.
const CONTINUED: usize = 0xff_ffff;

/// A packet of the login, which is never continued.
pub(super) struct Packet {
    pub(super) number: u8,
    pub(super) payload: Vec<u8>,
}

impl Packet {
    pub(super) async fn read(source: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut header = [0; HEADER_BYTES];
        source.read_exact(&mut header).await?;
        let mut payload = vec![0; length(header)];
        source.read_exact(&mut payload).await?;
        Ok(Self {
            number: header[3],
            payload,
        })
    }

    pub(super) async fn write(&self, target: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let length = self.payload.len().to_le_bytes();
        target
            .write_all(&[&length[..3], &[self.number], &self.payload].concat())
            .await?;
        target.flush().await
    }
}

fn length([low, middle, high, _]: [u8; HEADER_BYTES]) -> usize {
    u32::from_le_bytes([low, middle, high, 0]) as usize
}

/// The size of the largest row that a connection accepts. The driver would read any row whole, so a
/// larger one ends the connection as soon as its headers show it.
#[derive(Debug)]
pub struct RowLimit {
    bytes: AtomicUsize,
    is_exceeded: AtomicBool,
}

impl Default for RowLimit {
    fn default() -> Self {
        Self {
            bytes: usize::MAX.into(),
            is_exceeded: false.into(),
        }
    }
}

impl RowLimit {
    /// Applies to all later packets.
    pub fn set(&self, bytes: usize) {
        self.bytes.store(bytes, Ordering::SeqCst);
    }

    /// Whether the limit has ended the connection.
    pub fn is_exceeded(&self) -> bool {
        self.is_exceeded.load(Ordering::SeqCst)
    }
}

/// Follows the packets in what a server sends.
pub(super) struct Meter {
    limit: Arc<RowLimit>,
    header: Vec<u8>,
    /// What is missing of the current packet's payload.
    left: usize,
    /// The length of the packets that the next one continues.
    earlier: usize,
}

impl Meter {
    pub(super) fn new(limit: Arc<RowLimit>) -> Self {
        Self {
            limit,
            header: Vec::new(),
            left: 0,
            earlier: 0,
        }
    }

    /// Whether these next bytes announce nothing that is too large.
    pub(super) fn admit(&mut self, mut bytes: &[u8]) -> bool {
        let limit = self.limit.bytes.load(Ordering::SeqCst);
        loop {
            let skipped = self.left.min(bytes.len());
            self.left -= skipped;
            let missing = (HEADER_BYTES - self.header.len()).min(bytes.len() - skipped);
            self.header.extend(&bytes[skipped..][..missing]);
            bytes = &bytes[skipped + missing..];
            let Ok(header) = self.header[..].try_into() else {
                return true;
            };
            self.header.clear();
            self.left = length(header);
            let total = self.earlier + self.left;
            if total > limit {
                self.limit.is_exceeded.store(true, Ordering::SeqCst);
                return false;
            }
            self.earlier = if self.left == CONTINUED { total } else { 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether packets of these lengths pass, when they arrive in pieces of this size.
    fn passes(limit: usize, lengths: &[usize], piece: usize) -> bool {
        let packet = |length: &usize| [&length.to_le_bytes()[..4], &vec![0xff; *length]].concat();
        let stream: Vec<u8> = lengths.iter().map(packet).collect::<Vec<_>>().concat();
        let row_limit = Arc::new(RowLimit::default());
        row_limit.set(limit);
        let mut meter = Meter::new(row_limit.clone());
        let passes = stream.chunks(piece).all(|bytes| meter.admit(bytes));
        assert_eq!(row_limit.is_exceeded(), !passes);
        passes
    }

    #[test]
    fn a_row_is_measured_whole_however_it_arrives() {
        for piece in [1, 2, 3, 5, 7, 1000] {
            assert!(passes(10, &[10, 0, 10, 3, 10], piece));
            assert!(!passes(10, &[10, 0, 11], piece));
        }
        assert!(passes(
            CONTINUED + 5,
            &[CONTINUED, 5, CONTINUED, 0, 9],
            65_536
        ));
        assert!(!passes(CONTINUED + 5, &[CONTINUED, 6], 65_536));
    }
}
