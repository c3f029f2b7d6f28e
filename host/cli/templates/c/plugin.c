/* {{name}}: counts the keys that begin with a prefix, and records each change.
 *
 * This starter shows configuration, a metric, state that survives failover, and
 * idempotent writes. The default prefix `/` matches PicoMQ's stream names. */
#include "aedile.h"

AEDILE_MANIFEST("manifest.json");

/* The plugin's configuration. Unknown keys are rejected. */
static bool configure(const plugin_string_t *json, plugin_string_t *prefix,
                      plugin_string_t *error) {
    *prefix = aedile_static("/");
    const aedile_field_t fields[] = {{"prefix", AEDILE_STRING, prefix, 0, 0}};
    if (!aedile_configure(json, fields, sizeof fields / sizeof *fields, error)) return false;
    if (prefix->len > 0) return true;
    plugin_string_dup(error, "configuration: prefix must not be empty");
    return false;
}

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *error) {
    plugin_string_t prefix;
    return configure(json, &prefix, error);
}

/* Counts page by page: an empty page is the last one. */
static uint64_t count(plugin_string_t *prefix) {
    uint64_t keys = 0;
    plugin_string_t after = {0};
    for (;;) {
        plugin_list_string_t page;
        aedile_maintenance_state_kv_keys(prefix, keys ? &after : NULL, AEDILE_PAGE, &page);
        if (page.len == 0) return keys;
        keys += page.len;
        plugin_string_dup_n(&after, (const char *)page.ptr[page.len - 1].ptr,
                            page.ptr[page.len - 1].len);
        plugin_list_string_free(&page);
    }
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                 aedile_failure_t *failure) {
    plugin_string_t json, prefix, error;
    aedile_maintenance_job_config(&json);
    if (!configure(&json, &prefix, &error)) return aedile_reject(failure, error);

    uint64_t keys = count(&prefix);
    aedile_gauge("keys", (double)keys);

    /* Persist the count under the plugin's own prefix. Skip unchanged values,
     * because every write appends to the metadata log. */
    uint64_t stored = UINT64_MAX;
    if (!aedile_get_u64("keys", &stored, failure)) return false;
    bool same = stored == keys;
    aedile_buffer_t summary = {0};
    if (!same) {
        if (!aedile_set_u64("keys", keys, failure)) return false;
        aedile_add_u64(&summary, keys);
        aedile_add(&summary, " keys begin with ");
        aedile_add_bytes(&summary, prefix.ptr, prefix.len);
    }
    *report = (aedile_report_t){aedile_text(&summary), same ? 0 : 1, 0, false};
    return true;
}
