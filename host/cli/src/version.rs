//! What this build is.

/// Whether the guard that protects live data was left out: a build that exists
/// to show that the demo's verdict notices.
pub(crate) const WITHOUT_GUARD: bool = aedile_runtime::guard::WITHOUT_GUARD;

/// The version alone.
pub(crate) const NUMBER: &str = env!("CARGO_PKG_VERSION");

/// What `--version` says after the name.
pub(crate) const TEXT: &str = if WITHOUT_GUARD {
    concat!(
        env!("CARGO_PKG_VERSION"),
        "-WITHOUT-GUARD (deletes live data; for the project's own tests only)"
    )
} else {
    NUMBER
};

/// Say loudly what a build without the guard is.
pub(crate) fn warn_if_unguarded() {
    if WITHOUT_GUARD {
        tracing::error!(
            "THIS BUILD HAS NO GUARD: it deletes live data. Never point it at anything but a demo."
        );
    }
}
