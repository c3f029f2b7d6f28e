/* {{name}}: a reminder that counts down the days until a task is due.
 *
 * This starter shows configuration, a metric, state that survives a restart or a
 * failover, and a write that is safe to repeat. */
#include "aedile.h"

AEDILE_MANIFEST("manifest.json");

#define DAY_MS (24 * 60 * 60 * 1000)

typedef struct {
    plugin_string_t task;
    uint64_t days;
} config_t;

/* The plugin's configuration. Unknown keys are rejected. */
static bool configure(const plugin_string_t *json, config_t *config, plugin_string_t *error) {
    *config = (config_t){.task = aedile_static("Rotate the API keys"), .days = 90};
    const aedile_field_t fields[] = {
        {"task", AEDILE_STRING, &config->task, 0, 0},
        {"days", AEDILE_NUMBER, &config->days, 1, 3650},
    };
    return aedile_configure(json, fields, sizeof fields / sizeof *fields, error);
}

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *error) {
    config_t config;
    return configure(json, &config, error);
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                 aedile_failure_t *failure) {
    plugin_string_t json, error;
    config_t config;
    aedile_maintenance_job_config(&json);
    if (!configure(&json, &config, &error)) return aedile_reject(failure, error);

    /* Nothing stays in memory between ticks, so the start is kept in a key. It is written
     * only if it is missing, so a repeated tick does not restart the countdown. */
    uint64_t now = aedile_maintenance_job_now(), started = UINT64_MAX;
    if (!aedile_get_u64("started", &started, failure)) return false;
    if (started == UINT64_MAX) {
        started = now;
        if (!aedile_set_u64("started", started, failure)) return false;
    }

    int64_t elapsed = now > started ? (now - started) / DAY_MS : 0;
    int64_t left = (int64_t)config.days - elapsed;
    aedile_gauge("days_left", (double)left);

    aedile_buffer_t summary = {0};
    aedile_add_bytes(&summary, config.task.ptr, config.task.len);
    if (left > 0) {
        aedile_add(&summary, ": due in ");
        aedile_add_u64(&summary, left);
        aedile_add(&summary, " days");
    } else {
        aedile_add(&summary, ": due now");
    }
    *report = (aedile_report_t){.summary = aedile_text(&summary), .done = 1};
    return true;
}
