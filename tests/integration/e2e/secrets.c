/* The plugin of secrets.rs. A run's input selects what it does. */
#include "aedile.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

AEDILE_MANIFEST("manifest.json");

static bool wants(const char *word) {
    plugin_string_t input;
    if (!aedile_maintenance_run_input(&input)) return false;
    return strstr((char *)aedile_format("%.*s", (int)input.len, input.ptr).ptr, word);
}

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json, plugin_string_t *problem) {
    return aedile_configure(json, NULL, 0, problem);
}

/* Reports the seed and a random number. */
static bool draw(aedile_report_t *report) {
    uint64_t number;
    getentropy(&number, sizeof number);
    report->summary = aedile_format("%llu %llu", aedile_maintenance_job_seed(), number);
    printf("drew %s\n", report->summary.ptr);
    return true;
}

/* Reports the values of the key or the prefix that follows a colon in the input. */
static bool peek(aedile_report_t *report) {
    plugin_string_t input;
    aedile_maintenance_run_input(&input);
    uint8_t *start = (uint8_t *)memchr(input.ptr, ':', input.len) + 1;
    plugin_string_t key = {start, input.ptr + input.len - 1 - start};
    aedile_buffer_t values = {0};
    aedile_add(&values, "[");
    plugin_list_u8_t value;
    aedile_maintenance_state_list_kv_entry_t page = {0};
    if (wants("scan:")) aedile_maintenance_state_kv_scan(&key, NULL, 100, &page);
    else if (aedile_maintenance_state_kv_get(&key, &value)) aedile_add_bytes(&values, value.ptr, value.len);
    for (size_t at = 0; at < page.len; at++) aedile_add_bytes(&values, page.ptr[at].value.ptr, page.ptr[at].value.len);
    aedile_add(&values, "]");
    report->summary = aedile_text(&values);
    return true;
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report, aedile_failure_t *failure) {
    *report = (aedile_report_t){0};
    plugin_string_t plugin;
    aedile_maintenance_job_plugin(&plugin);
    if (plugin.len == 4 && memcmp(plugin.ptr, "dice", 4) == 0) return draw(report);
    if (wants("get:") || wants("scan:")) return peek(report);

    aedile_buffer_t key = aedile_own_key("saved");
    plugin_list_u8_t saved;
    if (wants("recall") && aedile_get(&key, &saved)) {
        report->summary = (plugin_string_t){saved.ptr, saved.len};
        return true;
    }

    plugin_string_t name = aedile_static(wants("other") ? "other" : "key"), value;
    aedile_call_error_t error;
    if (!aedile_maintenance_secrets_get(&name, &value, &error)) {
        report->summary = aedile_format("error %d", error.kind);
        return wants("try") || aedile_fail_call(failure, &error);
    }
    plugin_string_t text = aedile_format("%d <%.*s>", (int)value.len, (int)value.len, value.ptr);
    aedile_maintenance_logging_log(AEDILE_MAINTENANCE_LOGGING_LEVEL_ERROR, &text);
    plugin_string_t metric = aedile_static("logins");
    aedile_maintenance_labeled_metrics_label_t label = {aedile_static("key"), value};
    aedile_maintenance_labeled_metrics_count(&metric, &(aedile_maintenance_labeled_metrics_list_label_t){&label, 1}, 1);
    if (wants("reject")) return aedile_reject(failure, text);
    if (wants("retry")) return aedile_retry(failure, 0, text);
    if (wants("trap")) abort();
    report->summary = text;
    return !wants("save") || aedile_put(&key, &(aedile_buffer_t){text.ptr, text.len, 0}, failure);
}
