// Increments a counter as often as the input says, or once without an input, and reports its value.

#include "aedile.h"

#include <stdlib.h>

AEDILE_MANIFEST("manifest.json");

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *error) {
    (void)json;
    (void)error;
    return true;
}

static int requested_writes(void) {
    plugin_string_t input = {0};
    if (!aedile_maintenance_run_input(&input)) return 1;
    return atoi((char *)aedile_format("%.*s", (int)input.len, (char *)input.ptr).ptr);
}

bool aedile_tick(aedile_report_t *report, aedile_failure_t *failure) {
    *report = (aedile_report_t){0};
    int writes = requested_writes();
    if (writes == 0) return true;
    uint64_t counter = 0;
    if (!aedile_get_u64("counter", &counter, failure)) return false;
    for (int written = 0; written < writes; written++) {
        if (!aedile_set_u64("counter", ++counter, failure)) return false;
    }
    report->done = writes;
    report->summary = aedile_format("%llu", (unsigned long long)counter);
    return true;
}
