//! Makes the C library return large buffers, such as modules, to the system.

/// Fixes glibc's thresholds. By default each freed buffer of up to 32 MiB raises them, after which
/// every thread's arena can keep twice that much. Under a limit on address space it also uses
/// fewer arenas, because each reserves 64 MiB.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "there is no safe wrapper")]
pub(crate) fn configure() {
    let limit = rustix::process::getrlimit(rustix::process::Resource::As);
    // SAFETY: `mallopt` takes no pointers, and locks the arena that it changes.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 << 20);
        if limit.current.is_some() {
            libc::mallopt(libc::M_ARENA_MAX, 2);
        }
    }
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub(crate) fn configure() {}
