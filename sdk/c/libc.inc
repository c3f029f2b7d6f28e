/* The system calls of wasi-libc, implemented on `job` and `logging`, so that a core module
 * can use standard I/O, time and entropy without importing WASI preview 1. There are no
 * files or environment variables. Included by aedile.c.
 *
 * The definitions are weak, so a plugin can replace any of them. */
#include <wasi/api.h>

#define SYSCALL(name) __attribute__((weak)) __imported_wasi_snapshot_preview1_##name
#define AT(type, address) ((type *)(uintptr_t)(address))
#pragma clang diagnostic push
#pragma clang diagnostic ignored "-Wunused-parameter"

/* The host truncates log lines to this length. */
#define LINE_BYTES 4096

/* The unfinished lines of standard output and standard error. */
static aedile_buffer_t partial[2];

/* The length of the UTF-8 character at `bytes`, or 0 if it is invalid or incomplete. */
static size_t character_len(const uint8_t *bytes, size_t left) {
    uint8_t lead = bytes[0];
    if (lead < 0x80) return 1;
    size_t len = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
    if (lead < 0xc2 || lead > 0xf4 || len > left) return 0;
    uint32_t code = lead & (0x7f >> len);
    for (size_t at = 1; at < len; at++) {
        if (bytes[at] >> 6 != 2) return 0;
        code = code << 6 | (bytes[at] & 0x3f);
    }
    bool overlong = (len == 3 && code < 0x800) || (len == 4 && code < 0x10000);
    bool surrogate = code >= 0xd800 && code <= 0xdfff;
    return overlong || surrogate || code > 0x10ffff ? 0 : len;
}

static void end_line(int fd) {
    aedile_buffer_t *line = &partial[fd - 1];
    if (line->len == 0) return;
    /* Passing invalid UTF-8 to the host would abort the tick. */
    for (size_t at = 0; at < line->len;) {
        size_t len = character_len(line->ptr + at, line->len - at);
        if (len == 0) line->ptr[at++] = '?';
        at += len;
    }
    aedile_log(fd == 1 ? AEDILE_MAINTENANCE_LOGGING_LEVEL_INFO
                       : AEDILE_MAINTENANCE_LOGGING_LEVEL_WARN, line);
    line->len = 0;
}

static void flush_output(void) {
    fflush(NULL);
    end_line(1);
    end_line(2);
}

int32_t SYSCALL(fd_write)(int32_t fd, int32_t vectors, int32_t count, int32_t written) {
    if (fd != 1 && fd != 2) return __WASI_ERRNO_BADF;
    aedile_buffer_t *line = &partial[fd - 1];
    size_t total = 0;
    for (const __wasi_ciovec_t *vector = AT(__wasi_ciovec_t, vectors); count--; vector++) {
        for (size_t at = 0; at < vector->buf_len; at++) {
            if (vector->buf[at] == '\n') end_line(fd);
            else if (line->len <= LINE_BYTES) aedile_add_bytes(line, vector->buf + at, 1);
        }
        total += vector->buf_len;
    }
    *AT(size_t, written) = total;
    return 0;
}

/* Reporting a terminal makes libc flush each line, so output survives a trap. */
int32_t SYSCALL(fd_fdstat_get)(int32_t fd, int32_t stat) {
    if (fd != 1 && fd != 2) return __WASI_ERRNO_BADF;
    *AT(__wasi_fdstat_t, stat) = (__wasi_fdstat_t){
        .fs_filetype = __WASI_FILETYPE_CHARACTER_DEVICE, .fs_rights_base = __WASI_RIGHTS_FD_WRITE};
    return 0;
}

int32_t SYSCALL(fd_seek)(int32_t fd, int64_t offset, int32_t whence, int32_t position) {
    return __WASI_ERRNO_SPIPE;
}

int32_t SYSCALL(fd_close)(int32_t fd) { return 0; }

int32_t SYSCALL(environ_sizes_get)(int32_t count, int32_t bytes) {
    *AT(size_t, count) = *AT(size_t, bytes) = 0;
    return 0;
}

int32_t SYSCALL(environ_get)(int32_t pointers, int32_t buffer) { return 0; }

int32_t SYSCALL(clock_time_get)(int32_t clock, int64_t precision, int32_t nanos) {
    /* The monotonic clock counts up to the tick's deadline, which is at most a day away. */
    uint64_t millis = clock == __WASI_CLOCKID_REALTIME
                          ? (uint64_t)aedile_maintenance_job_now()
                          : 24 * 3600 * 1000 - aedile_maintenance_job_wall_left_ms();
    *AT(uint64_t, nanos) = millis * 1000000;
    return 0;
}

/* These bytes are unpredictable in a live tick. */
int32_t SYSCALL(random_get)(int32_t buffer, int32_t len) {
    uint64_t bits = 0;
    for (int32_t at = 0; at < len; at++, bits >>= 8) {
        if (at % 8 == 0) bits = aedile_maintenance_job_random();
        AT(uint8_t, buffer)[at] = (uint8_t)bits;
    }
    return 0;
}

/* The host starts the message of a trap with the last error line. */
static _Noreturn void crash(plugin_string_t message) {
    flush_output();
    aedile_maintenance_logging_log(AEDILE_MAINTENANCE_LOGGING_LEVEL_ERROR, &message);
    abort();
}

_Noreturn void SYSCALL(proc_exit)(int32_t status) {
    crash(aedile_format("the plugin exited with status %d", status));
}

__attribute__((weak)) _Noreturn void __assert_fail(const char *condition, const char *file,
                                                   int line, const char *function) {
    crash(aedile_format("assertion failed in %s: %s (%s:%d)", function, condition, file, line));
}

#pragma clang diagnostic pop
