//! Closes connections whose peer has stopped reading.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use aedile_clock::{SharedClock, Sleep};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream whose writes fail after stalling for `limit`. Without it, a client that never
/// reads its responses would hold a connection forever.
pub(crate) struct WriteTimeout<S> {
    stream: S,
    clock: SharedClock,
    limit: Duration,
    /// The deadline of the current stall; `None` while writes make progress.
    due: Option<Sleep>,
}

impl<S> WriteTimeout<S> {
    pub(crate) fn new(stream: S, clock: SharedClock, limit: Duration) -> Self {
        Self {
            stream,
            clock,
            limit,
            due: None,
        }
    }

    /// Passes a write result through, or fails if the write has stalled for too long.
    fn bounded(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.due = None;
            return written;
        }
        let clock = &self.clock;
        let limit = self.limit;
        let due = self.due.get_or_insert_with(|| clock.sleep(limit));
        if due.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        self.due = None;
        Poll::Ready(Err(ErrorKind::TimedOut.into()))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteTimeout<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.bounded(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.bounded(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::Waker;

    use aedile_clock::{ManualClock, UnixMillis};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn only_stalled_writes_time_out() {
        let manual = ManualClock::new(UnixMillis(0));
        let (ours, mut theirs) = duplex(8);
        let mut stream = WriteTimeout::new(ours, Arc::new(manual.clone()), LIMIT);
        let mut write = pin!(stream.write_all(&[0; 80]));
        let mut cx = Context::from_waker(Waker::noop());
        // A slow reader may exceed the limit in total as long as it makes progress.
        for _ in 0..8 {
            assert!(write.as_mut().poll(&mut cx).is_pending());
            manual.advance(LIMIT * 9 / 10);
            assert!(write.as_mut().poll(&mut cx).is_pending());
            theirs.read_exact(&mut [0; 8]).await.expect("it is there");
        }
        assert!(write.as_mut().poll(&mut cx).is_pending());
        manual.advance(LIMIT);
        let error = write.await.expect_err("nobody reads");
        assert_eq!(error.kind(), ErrorKind::TimedOut);
    }
}
