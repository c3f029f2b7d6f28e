//! Version information.

/// Whether the delete guard is disabled, to test that the demo detects data loss.
pub(crate) const WITHOUT_GUARD: bool = aedile_picomq::WITHOUT_GUARD;

/// The version number.
pub(crate) const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// The text that `--version` prints after the program name.
pub(crate) const TEXT: &str = if WITHOUT_GUARD {
    concat!(
        env!("CARGO_PKG_VERSION"),
        "-WITHOUT-GUARD (deletes live data; for the project's own tests only)"
    )
} else {
    NUMBER
};

/// Logs an error if the delete guard is disabled.
pub(crate) fn warn_if_unguarded() {
    if WITHOUT_GUARD {
        tracing::error!(
            "THIS BUILD HAS NO GUARD: it deletes live data. Never point it at anything but a demo."
        );
    }
}
