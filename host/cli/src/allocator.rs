//! Makes the C library return large buffers, such as modules, to the system.

/// Fixes glibc's thresholds. By default each freed buffer of up to 32 MiB raises them, after which
/// every thread's arena can keep twice that much.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "there is no safe wrapper")]
pub(crate) fn configure() {
    // SAFETY: `mallopt` takes no pointers, and locks the arena that it changes.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 << 20);
    }
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn configure() {}
