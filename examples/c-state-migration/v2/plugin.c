/* State version 2: `last-run-ms` holds Unix milliseconds, and replaces `last-run`. */
#include "aedile.h"

AEDILE_MANIFEST("manifest.json");

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *error) {
    return aedile_configure(json, NULL, 0, error);
}

/* Does one step of the migration. The old key is deleted only once a later tick has seen the new
 * one, so a crash or a write with an unknown result loses nothing. */
static bool migrate(const aedile_buffer_t *old_key, plugin_list_u8_t seconds,
                    aedile_failure_t *failure) {
    aedile_buffer_t key = aedile_own_key("last-run-ms");
    plugin_list_u8_t converted;
    if (aedile_get(&key, &converted)) {
        return aedile_delete(old_key, failure);
    }
    aedile_buffer_t millis = {0};
    aedile_add_bytes(&millis, seconds.ptr, seconds.len);
    aedile_add(&millis, "000");
    return aedile_put(&key, &millis, failure);
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                 aedile_failure_t *failure) {
    *report = (aedile_report_t){.done = 1, .summary = aedile_static("first run")};
    aedile_buffer_t old_key = aedile_own_key("last-run");
    plugin_list_u8_t seconds;
    if (aedile_get(&old_key, &seconds)) {
        report->summary = aedile_static("migrating the state");
        report->more = true;
        return migrate(&old_key, seconds, failure);
    }

    aedile_buffer_t key = aedile_own_key("last-run-ms");
    plugin_list_u8_t last;
    if (aedile_get(&key, &last)) {
        report->summary = aedile_format("last ran at %.*s ms", (int)last.len, last.ptr);
    }
    aedile_buffer_t now = {0};
    aedile_add_u64(&now, aedile_maintenance_job_now());
    return aedile_put(&key, &now, failure);
}
