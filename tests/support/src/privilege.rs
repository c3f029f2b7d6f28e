//! Makes file permission tests work when run as root.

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
        .on_thread_start(|| {
            if nix::unistd::geteuid().is_root() {
                nix::unistd::setfsuid(nix::unistd::Uid::from_raw(65_534));
            }
        })
        .build()
        .expect("a runtime");
    runtime.block_on(test);
}
