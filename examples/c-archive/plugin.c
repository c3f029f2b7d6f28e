/* Copies the objects of matching streams to the plugin's bucket prefix.
 *
 * An index file is written after each copy, so any node can resume the work. */
#include "aedile.h"

#include <stdio.h>
#include <string.h>

AEDILE_MANIFEST("manifest.json");

/* Each call runs in a fresh instance, so these start with their initial values. */
static plugin_string_t prefix;
static uint64_t objects_per_tick = 1000;
static aedile_call_error_t error;

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *message) {
    const aedile_field_t fields[] = {
        {"prefix", AEDILE_STRING, &prefix, 0, 0},
        {"objects-per-tick", AEDILE_NUMBER, &objects_per_tick, 1, 10000},
    };
    if (!aedile_configure(json, fields, sizeof fields / sizeof *fields, message)) return false;
    *message = aedile_static("configuration: prefix must start with /");
    return prefix.len > 0 && prefix.ptr[0] == '/';
}

/* Looks up an index file. Keys must be asked for in ascending order, so that one listing
 * answers for many objects. */
static bool find(const char *key, bool *found) {
    static aedile_maintenance_bucket_list_bucket_entry_t page;
    static size_t at;
    for (;; at++) {
        if (at == page.len) {
            /* The key without its last byte sorts just before the key. */
            plugin_string_t folder = aedile_static("index/"), after = aedile_static(key);
            after.len--;
            aedile_maintenance_bucket_list_bucket_entry_free(&page);
            if (!aedile_maintenance_bucket_entries(&folder, &after, 1000, &page, &error)) return false;
            at = 0;
        }
        int order = page.len ? strncmp((char *)page.ptr[at].key.ptr, key, page.ptr[at].key.len) : 1;
        *found = order == 0 && page.ptr[at].key.len == strlen(key);
        if (*found || order > 0) return true;
    }
}

/* A missing or damaged object must not hold up the others. The next tick tries it again. */
static bool skip_unreadable(aedile_report_t *report) {
    if (error.kind != AEDILE_MAINTENANCE_TYPES_ERROR_KIND_NOT_FOUND &&
        error.kind != AEDILE_MAINTENANCE_TYPES_ERROR_KIND_DENIED)
        return false;
    aedile_maintenance_logging_log(AEDILE_MAINTENANCE_LOGGING_LEVEL_WARN, &error.message);
    plugin_string_free(&error.message);
    report->failed++;
    return true;
}

static bool archive_object(const aedile_maintenance_streams_stream_usage_t *stream,
                           const aedile_maintenance_streams_extent_t *extent,
                           aedile_report_t *report) {
    char path[64];
    snprintf(path, sizeof path, "index/%020llu/%020llu.txt", stream->id, extent->id);
    bool archived;
    if (!find(path, &archived)) return false;
    if (archived) return true;
    report->more = report->done == objects_per_tick || aedile_maintenance_job_should_stop();
    if (report->more) return true;

    plugin_string_t folder = aedile_static("objects"), key = aedile_static(path);
    aedile_maintenance_bucket_copied_t copied;
    if (!aedile_maintenance_bucket_copy_object(extent->id, &folder, &copied, &error))
        return skip_unreadable(report);
    plugin_string_t line = aedile_format("%llu %llu %.*s\n", extent->start_offset, extent->end_offset,
                                         (int)stream->name.val.len, stream->name.val.ptr);
    plugin_list_u8_t contents = {line.ptr, line.len};
    if (!aedile_maintenance_bucket_put(&key, &contents, &error)) return false;
    plugin_string_free(&line);
    report->done++;
    return true;
}

static bool archive_stream(const aedile_maintenance_streams_stream_usage_t *stream,
                           aedile_report_t *report) {
    const plugin_string_t *name = &stream->name.val;
    if (!stream->name.is_some || name->len < prefix.len || memcmp(name->ptr, prefix.ptr, prefix.len))
        return true;
    for (uint64_t last, *after = NULL; !report->more; after = &last) {
        aedile_maintenance_streams_list_extent_t page;
        if (!aedile_maintenance_streams_extents(stream->id, after, AEDILE_PAGE, &page, &error))
            return false;
        if (page.len == 0) break;
        for (size_t at = 0; at < page.len && !report->more; at++)
            if (!archive_object(stream, &page.ptr[at], report)) return false;
        last = page.ptr[page.len - 1].id;
        aedile_maintenance_streams_list_extent_free(&page);
    }
    return true;
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                 aedile_failure_t *failure) {
    plugin_string_t json, message;
    aedile_maintenance_job_config(&json);
    if (!exports_aedile_maintenance_maintenance_validate_config(&json, &message))
        return aedile_reject(failure, message);

    *report = (aedile_report_t){0};
    for (uint64_t last, *after = NULL; !report->more; after = &last) {
        aedile_maintenance_streams_list_stream_usage_t page;
        if (!aedile_maintenance_streams_usage(after, AEDILE_PAGE, &page, &error))
            return aedile_fail_call(failure, &error);
        if (page.len == 0) break;
        for (size_t at = 0; at < page.len; at++)
            if (!archive_stream(&page.ptr[at], report)) return aedile_fail_call(failure, &error);
        last = page.ptr[page.len - 1].id;
        aedile_maintenance_streams_list_stream_usage_free(&page);
    }
    if (report->done || report->failed)
        report->summary =
            aedile_format("objects archived: %llu, failed: %llu", report->done, report->failed);
    return true;
}
