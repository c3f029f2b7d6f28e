/* State version 1: `last-run` holds Unix seconds. */
#include "aedile.h"

AEDILE_MANIFEST("manifest.json");

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *error) {
    return aedile_configure(json, NULL, 0, error);
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                 aedile_failure_t *failure) {
    *report = (aedile_report_t){.done = 1, .summary = aedile_static("first run")};
    aedile_buffer_t key = aedile_own_key("last-run");
    plugin_list_u8_t last;
    if (aedile_get(&key, &last)) {
        report->summary = aedile_format("last ran at %.*s s", (int)last.len, last.ptr);
    }
    aedile_buffer_t now = {0};
    aedile_add_u64(&now, aedile_maintenance_job_now() / 1000);
    return aedile_put(&key, &now, failure);
}
