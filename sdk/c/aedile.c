/* The layer of aedile.h over the generated bindings. */
#include "aedile.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#if defined(__wasi__) && !defined(__wasip2__)
#include "libc.inc"
#else
static void flush_output(void) { fflush(NULL); }
#endif

/* ---- exports ---- */

/* Weak, because a plugin that does not include aedile.h defines this symbol itself. */
#undef exports_aedile_maintenance_maintenance_tick
__attribute__((weak)) bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                                       aedile_failure_t *failure) {
    bool succeeded = aedile_tick(report, failure);
    flush_output();
    return succeeded;
}

/* The generated post-return functions free the returned strings, which may be literals.
 * These replacements free nothing: the instance is discarded after the call. */
#define POST_RETURN(name) \
    __attribute__((export_name("cabi_post_aedile:maintenance/maintenance@0.1.0#" name)))

POST_RETURN("tick")
void __wasm_export_exports_aedile_maintenance_maintenance_tick_post_return(uint8_t *result) {
    (void)result;
}

POST_RETURN("validate-config")
void __wasm_export_exports_aedile_maintenance_maintenance_validate_config_post_return(
    uint8_t *result) {
    (void)result;
}

/* ---- strings ---- */

void aedile_add_bytes(aedile_buffer_t *buffer, const uint8_t *bytes, size_t len) {
    if (len > buffer->capacity - buffer->len) {
        size_t capacity = buffer->capacity * 2 > 64 ? buffer->capacity * 2 : 64;
        while (capacity - buffer->len < len) capacity *= 2;
        buffer->ptr = realloc(buffer->ptr, capacity);
        if (!buffer->ptr) abort();
        buffer->capacity = capacity;
    }
    if (len) memcpy(buffer->ptr + buffer->len, bytes, len);
    buffer->len += len;
}

void aedile_add(aedile_buffer_t *buffer, const char *text) {
    aedile_add_bytes(buffer, (const uint8_t *)text, strlen(text));
}

void aedile_add_u64(aedile_buffer_t *buffer, uint64_t value) {
    uint8_t digits[20];
    size_t at = sizeof digits;
    do {
        digits[--at] = (uint8_t)('0' + value % 10);
        value /= 10;
    } while (value);
    aedile_add_bytes(buffer, digits + at, sizeof digits - at);
}

plugin_string_t aedile_text(const aedile_buffer_t *buffer) {
    return (plugin_string_t){buffer->ptr, buffer->len};
}

plugin_string_t aedile_static(const char *text) {
    return (plugin_string_t){(uint8_t *)text, strlen(text)};
}

plugin_string_t aedile_format(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    int len = vsnprintf(NULL, 0, format, arguments);
    va_end(arguments);
    char *text = len < 0 ? NULL : malloc((size_t)len + 1);
    if (!text) abort();
    va_start(arguments, format);
    vsnprintf(text, (size_t)len + 1, format, arguments);
    va_end(arguments);
    return (plugin_string_t){(uint8_t *)text, (size_t)len};
}

/* ---- logging and metrics ---- */

void aedile_log(aedile_maintenance_logging_level_t level, const aedile_buffer_t *line) {
    plugin_string_t text = aedile_text(line);
    aedile_maintenance_logging_log(level, &text);
}

void aedile_gauge(const char *name, double value) {
    plugin_string_t text = aedile_static(name);
    aedile_maintenance_metrics_gauge(&text, value);
}

/* ---- failures ---- */

/* Copies a reason, which may be on the caller's stack. */
static plugin_string_t owned(plugin_string_t text) {
    plugin_string_t copy;
    plugin_string_dup_n(&copy, (const char *)text.ptr, text.len);
    return copy;
}

bool aedile_reject(aedile_failure_t *failure, plugin_string_t reason) {
    failure->tag = EXPORTS_AEDILE_MAINTENANCE_MAINTENANCE_FAILURE_REJECT;
    failure->val.reject = owned(reason);
    return false;
}

bool aedile_retry(aedile_failure_t *failure, uint64_t after_ms, plugin_string_t reason) {
    failure->tag = EXPORTS_AEDILE_MAINTENANCE_MAINTENANCE_FAILURE_RETRY;
    failure->val.retry.after_ms = after_ms;
    failure->val.retry.reason = owned(reason);
    return false;
}

bool aedile_fail(aedile_failure_t *failure, const aedile_maintenance_types_host_error_t *error) {
    if (error->tag == AEDILE_MAINTENANCE_TYPES_HOST_ERROR_UNAVAILABLE)
        return aedile_retry(failure, 0, error->val.unavailable);
    aedile_buffer_t text = {0};
    aedile_add(&text, "invalid argument: ");
    aedile_add_bytes(&text, error->val.invalid_argument.ptr, error->val.invalid_argument.len);
    return aedile_reject(failure, aedile_text(&text));
}

bool aedile_fail_call(aedile_failure_t *failure, const aedile_call_error_t *error) {
    switch (error->kind) {
    case AEDILE_MAINTENANCE_TYPES_ERROR_KIND_UNAVAILABLE:
    case AEDILE_MAINTENANCE_TYPES_ERROR_KIND_TIMEOUT:
    case AEDILE_MAINTENANCE_TYPES_ERROR_KIND_NOT_FOUND:
        return aedile_retry(failure, 0, error->message);
    default:
        return aedile_reject(failure, error->message);
    }
}

bool aedile_fail_append(aedile_failure_t *failure,
                        const aedile_maintenance_records_append_error_t *error) {
    aedile_buffer_t text = {0};
    switch (error->tag) {
    case AEDILE_MAINTENANCE_RECORDS_APPEND_ERROR_WRONG_OFFSET:
        aedile_add(&text, "nothing was appended: the stream ends at offset ");
        aedile_add_u64(&text, error->val.wrong_offset);
        break;
    case AEDILE_MAINTENANCE_RECORDS_APPEND_ERROR_UNKNOWN:
        aedile_add(&text, "the outcome of an append is unknown: ");
        aedile_add_bytes(&text, error->val.unknown.ptr, error->val.unknown.len);
        break;
    default:
        return aedile_fail_call(failure, &error->val.failed);
    }
    return aedile_retry(failure, 0, aedile_text(&text));
}

bool aedile_answers(const aedile_maintenance_commands_list_answer_t *answers,
                    aedile_failure_t *failure) {
    for (size_t at = 0; at < answers->len; at++) {
        const aedile_maintenance_commands_answer_t *answer = &answers->ptr[at];
        if (answer->tag == AEDILE_MAINTENANCE_TYPES_ANSWER_REJECTED)
            return aedile_reject(failure, answer->val.rejected);
    }
    return true;
}

/* ---- the run ---- */

bool aedile_current_run(aedile_run_t *run, aedile_failure_t *failure) {
    aedile_call_error_t error;
    return aedile_maintenance_run_current(run, &error) || aedile_fail_call(failure, &error);
}

/* ---- the plugin's own keys ---- */

aedile_buffer_t aedile_own_key(const char *name) {
    plugin_string_t plugin;
    aedile_maintenance_job_plugin(&plugin);
    aedile_buffer_t key = {0};
    aedile_add(&key, "aedile/kv/");
    aedile_add_bytes(&key, plugin.ptr, plugin.len);
    aedile_add(&key, "/");
    aedile_add(&key, name);
    plugin_string_free(&plugin);
    return key;
}

bool aedile_get(const aedile_buffer_t *key, plugin_list_u8_t *value) {
    plugin_string_t text = aedile_text(key);
    return aedile_maintenance_state_kv_get(&text, value);
}

bool aedile_put(const aedile_buffer_t *key, const aedile_buffer_t *value,
                aedile_failure_t *failure) {
    aedile_maintenance_commands_put_t put = {aedile_text(key), {value->ptr, value->len}};
    aedile_maintenance_commands_list_put_t puts = {&put, 1};
    aedile_maintenance_commands_list_answer_t answers;
    aedile_maintenance_commands_host_error_t error;
    if (!aedile_maintenance_commands_put_kv(&puts, &answers, &error))
        return aedile_fail(failure, &error);
    return aedile_answers(&answers, failure);
}

bool aedile_delete(const aedile_buffer_t *key, aedile_failure_t *failure) {
    plugin_string_t text = aedile_text(key);
    plugin_list_string_t keys = {&text, 1};
    aedile_maintenance_commands_list_answer_t answers;
    aedile_maintenance_commands_host_error_t error;
    if (!aedile_maintenance_commands_delete_kv(&keys, &answers, &error))
        return aedile_fail(failure, &error);
    return aedile_answers(&answers, failure);
}

static bool parse_u64(const plugin_list_u8_t *text, uint64_t *value) {
    if (text->len == 0) return false;
    uint64_t number = 0;
    for (size_t at = 0; at < text->len; at++) {
        uint8_t digit = (uint8_t)(text->ptr[at] - '0');
        if (digit > 9 || number > (UINT64_MAX - digit) / 10) return false;
        number = number * 10 + digit;
    }
    *value = number;
    return true;
}

bool aedile_get_u64(const char *name, uint64_t *value, aedile_failure_t *failure) {
    aedile_buffer_t key = aedile_own_key(name);
    plugin_list_u8_t stored;
    bool valid = true;
    if (aedile_get(&key, &stored)) {
        valid = parse_u64(&stored, value);
        plugin_list_u8_free(&stored);
    }
    if (!valid) {
        aedile_add(&key, " does not hold an unsigned 64-bit number");
        aedile_reject(failure, aedile_text(&key));
    }
    free(key.ptr);
    return valid;
}

bool aedile_set_u64(const char *name, uint64_t value, aedile_failure_t *failure) {
    aedile_buffer_t key = aedile_own_key(name), text = {0};
    aedile_add_u64(&text, value);
    bool stored = aedile_put(&key, &text, failure);
    free(key.ptr);
    free(text.ptr);
    return stored;
}
