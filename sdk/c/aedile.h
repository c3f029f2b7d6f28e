/* Write maintenance plugins for Aedile in C.
 *
 * `bindings/plugin.h`, generated from `wit/`, declares every host function. This
 * header adds helpers for strings, configuration, key-value storage and failures.
 * Unused helpers add no imports to the module.
 *
 * A plugin implements `exports_aedile_maintenance_maintenance_validate_config` and
 * `…_tick`, and embeds its manifest with AEDILE_MANIFEST. Each tick runs in a fresh
 * instance, so only memory allocated in a loop, such as list pages, needs freeing.
 *
 * Standard output and standard error go to the plugin's log, `time` is the tick's time,
 * and a failed `assert` fails the tick with its location. There are no files. */
#ifndef AEDILE_H
#define AEDILE_H

#include "bindings/plugin.h"

/* aedile.c wraps the plugin's tick to flush standard output afterwards. */
#define exports_aedile_maintenance_maintenance_tick aedile_tick
bool aedile_tick(exports_aedile_maintenance_maintenance_report_t *report,
                 exports_aedile_maintenance_maintenance_failure_t *failure);

/* Embed a file in the `aedile:manifest` section. The path is relative to an -I
 * directory or the compiler's working directory. Use once, at file scope. */
#define AEDILE_MANIFEST(path)                                              \
    __asm__(".section \".custom_section.aedile:manifest\",\"\",@\n"        \
            ".incbin \"" path "\"\n"                                       \
            ".section .text,\"\",@\n")

/* The host's maximum page size. */
#define AEDILE_PAGE 2000

/* ---- strings ---- */

/* A growable UTF-8 string, not NUL-terminated. Initialise with `{0}`. */
typedef struct aedile_buffer {
    uint8_t *ptr;
    size_t len;
    size_t capacity;
} aedile_buffer_t;

/* Append a NUL-terminated string. */
void aedile_add(aedile_buffer_t *buffer, const char *text);
/* Append bytes. */
void aedile_add_bytes(aedile_buffer_t *buffer, const uint8_t *bytes, size_t len);
/* Append a number in decimal. */
void aedile_add_u64(aedile_buffer_t *buffer, uint64_t value);

/* Borrow a buffer as a plugin_string_t, without copying. */
plugin_string_t aedile_text(const aedile_buffer_t *buffer);
/* Borrow a NUL-terminated string as a plugin_string_t, without copying. A string that is
 * returned to the host must outlive the function, so it must not be a local array. */
plugin_string_t aedile_static(const char *text);
/* Format like `printf` into a new, NUL-terminated string on the heap. */
__attribute__((format(printf, 1, 2))) plugin_string_t aedile_format(const char *format, ...);

/* ---- logging and metrics ---- */

/* Write one line to the host's log. The levels are
 * AEDILE_MAINTENANCE_LOGGING_LEVEL_DEBUG, …_INFO, …_WARN and …_ERROR. */
void aedile_log(aedile_maintenance_logging_level_t level, const aedile_buffer_t *line);
/* Set a gauge. Needs the grant `metrics`. */
void aedile_gauge(const char *name, double value);

/* ---- failures ---- */

typedef exports_aedile_maintenance_maintenance_failure_t aedile_failure_t;
typedef exports_aedile_maintenance_maintenance_report_t aedile_report_t;

/* Set a failure that an operator must fix. Returns false, so a tick can write
 * `return aedile_reject(…)`. */
bool aedile_reject(aedile_failure_t *failure, plugin_string_t reason);
/* Like aedile_reject, with a `printf` message that is followed by the caller's file and line. */
#define AEDILE_REJECT(failure, ...)                                                             \
    aedile_reject(failure, aedile_format("%s (%s:%d)", (char *)aedile_format(__VA_ARGS__).ptr, \
                                         __FILE__, __LINE__))
/* Request a retry after a delay; 0 lets the host choose. Returns false. */
bool aedile_retry(aedile_failure_t *failure, uint64_t after_ms, plugin_string_t reason);
/* Convert a host error to a failure: `invalid-argument` is rejected and
 * `unavailable` is retried. Returns false. */
bool aedile_fail(aedile_failure_t *failure, const aedile_maintenance_types_host_error_t *error);

/* An error of the `streams`, `records`, `bucket`, `http`, `uploads` and `versions` interfaces. */
typedef aedile_maintenance_types_call_error_t aedile_call_error_t;
/* Convert a call error to a failure: `unavailable`, `timeout` and `not-found` are
 * retried, and the other kinds are rejected. Returns false. */
bool aedile_fail_call(aedile_failure_t *failure, const aedile_call_error_t *error);
/* Convert an append error to a failure: `wrong-offset` and `unknown` are retried. Returns false. */
bool aedile_fail_append(aedile_failure_t *failure,
                        const aedile_maintenance_records_append_error_t *error);

/* Check command answers. If one was rejected, sets `failure` and returns false.
 * Redundant and unknown answers need no action and count as success. */
bool aedile_answers(const aedile_maintenance_commands_list_answer_t *answers,
                    aedile_failure_t *failure);

/* ---- the run ---- */

/* A run's `id`, which is not NUL-terminated, its `trigger` and its `scheduled_at`. The triggers
 * are AEDILE_MAINTENANCE_RUN_TRIGGER_SCHEDULE, …_REQUEST and …_PASS. */
typedef aedile_maintenance_run_info_t aedile_run_t;
/* Read the run that this tick belongs to. Its id can serve as an idempotency key. If the host
 * cannot make the id durable, sets `failure` and returns false. Needs no grant. */
bool aedile_current_run(aedile_run_t *run, aedile_failure_t *failure);

/* ---- the plugin's own keys ---- */

/* `aedile/kv/<plugin>/<name>`: a key that this plugin may write. */
aedile_buffer_t aedile_own_key(const char *name);
/* Read a key. Returns false if it does not exist. Needs the grant `state`. */
bool aedile_get(const aedile_buffer_t *key, plugin_list_u8_t *value);
/* Store a value. Needs the grant `commands.put-kv`. */
bool aedile_put(const aedile_buffer_t *key, const aedile_buffer_t *value,
                aedile_failure_t *failure);
/* Remove a key. Needs the grant `commands.delete-kv`. */
bool aedile_delete(const aedile_buffer_t *key, aedile_failure_t *failure);

/* Read the JSON number in the plugin's key `name`, as it was when the tick began. A missing key
 * leaves `value` unchanged; any other content is a failure. Needs the grant `state`. */
bool aedile_get_u64(const char *name, uint64_t *value, aedile_failure_t *failure);
/* Store a JSON number in the plugin's key `name`. Needs the grant `commands.put-kv`. */
bool aedile_set_u64(const char *name, uint64_t value, aedile_failure_t *failure);

/* ---- configuration ---- */

/* The type of a configuration value. */
typedef enum aedile_kind {
    /* A whole number from `least` to `most`, into a uint64_t. */
    AEDILE_NUMBER,
    /* true or false, into a bool. */
    AEDILE_BOOL,
    /* A string, into a plugin_string_t. */
    AEDILE_STRING,
} aedile_kind_t;

/* A key of the configuration. */
typedef struct aedile_field {
    const char *name;
    aedile_kind_t kind;
    /* The destination. Left unchanged if the key is absent. */
    void *into;
    uint64_t least;
    uint64_t most;
} aedile_field_t;

/* Parse a JSON object into `fields`. Unknown keys are errors. On failure, sets
 * `error` to a message for the operator and returns false. */
bool aedile_configure(const plugin_string_t *json, const aedile_field_t *fields, size_t count,
                      plugin_string_t *error);

#endif
