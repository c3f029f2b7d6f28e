//! Makes file permission tests work when run as root.

/// The user id of `nobody`.
pub const NOBODY: u32 = 65_534;

/// If the process runs as root, makes this thread access files as [`NOBODY`].
///
/// # Panics
/// As root on any system but Linux, which alone can do this for one thread.
pub fn drop_privilege() {
    let is_root = nix::unistd::geteuid().is_root();
    #[cfg(target_os = "linux")]
    if is_root {
        nix::unistd::setfsuid(nix::unistd::Uid::from_raw(NOBODY));
    }
    #[cfg(not(target_os = "linux"))]
    assert!(!is_root, "run the tests as a user other than root");
}

/// Runs a test on a runtime whose worker and blocking threads drop root's ability to bypass
/// file permissions. The future itself runs on the caller's thread, so spawn any work that must
/// be subject to permissions.
///
/// # Panics
/// The runtime cannot be built.
#[allow(clippy::expect_used, reason = "a test that cannot go on ends there")]
pub fn without_privilege(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .on_thread_start(drop_privilege)
        .build()
        .expect("a runtime");
    runtime.block_on(test);
}
