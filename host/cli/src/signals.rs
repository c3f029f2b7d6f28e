//! Signal handling. The first stop signal starts a graceful shutdown, and the second exits
//! immediately.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Returns a token that the first SIGTERM, SIGINT or SIGQUIT cancels. The second signal exits
/// with 128 plus its number, following the shell convention.
///
/// The task lives as long as the Tokio runtime, so that it still works during shutdown.
pub(crate) fn stop_token() -> std::io::Result<CancellationToken> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut quit = signal(SignalKind::quit())?;
    let token = CancellationToken::new();
    let stop = token.clone();
    tokio::spawn(async move {
        let mut received = 0_u32;
        loop {
            let number = tokio::select! {
                Some(()) = terminate.recv() => SignalKind::terminate().as_raw_value(),
                Some(()) = interrupt.recv() => SignalKind::interrupt().as_raw_value(),
                Some(()) = quit.recv() => SignalKind::quit().as_raw_value(),
                else => return,
            };
            received += 1;
            if received > 1 {
                tracing::warn!("second signal: exiting immediately");
                std::process::exit(128 + number);
            }
            tracing::info!("stopping; a second signal exits immediately");
            stop.cancel();
        }
    });
    Ok(token)
}

/// Catches the signals that a closed terminal or a log rotation sends, and returns SIGHUP's stream.
/// By default they kill the process, which would leave its lease to PicoMQ's cleaner.
pub(crate) fn notifications() -> std::io::Result<tokio::signal::unix::Signal> {
    for kind in [SignalKind::user_defined1(), SignalKind::user_defined2()] {
        // Tokio's handler stays installed after the stream is dropped.
        drop(signal(kind)?);
    }
    signal(SignalKind::hangup())
}
