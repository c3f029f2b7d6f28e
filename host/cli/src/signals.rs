//! Signal handling. The first stop signal starts a graceful shutdown, and the second exits
//! immediately.

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::output::stderr;

/// Returns a token that the first SIGTERM, SIGINT or SIGQUIT cancels. The second signal exits
/// with 128 plus its number, following the shell convention.
///
/// Its thread lives as long as the process, so that it works during shutdown and when the main
/// runtime is blocked.
pub(crate) fn stop_token() -> std::io::Result<CancellationToken> {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::process() {
        return Ok(process.stop());
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    let entered = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut quit = signal(SignalKind::quit())?;
    drop(entered);
    let token = CancellationToken::new();
    let stop = token.clone();
    let handle = async move {
        let mut received = false;
        loop {
            let number = tokio::select! {
                Some(()) = terminate.recv() => SignalKind::terminate().as_raw_value(),
                Some(()) = interrupt.recv() => SignalKind::interrupt().as_raw_value(),
                Some(()) = quit.recv() => SignalKind::quit().as_raw_value(),
                else => return,
            };
            if std::mem::replace(&mut received, true) {
                stderr::exit(
                    128 + number,
                    "second signal: exiting immediately".to_owned(),
                );
            }
            tracing::info!("stopping; a second signal exits immediately");
            stop.cancel();
        }
    };
    let thread = std::thread::Builder::new().name("signals".to_owned());
    thread.spawn(move || runtime.block_on(handle))?;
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
