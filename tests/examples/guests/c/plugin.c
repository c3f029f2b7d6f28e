/* The contract guest in C. tests/contract.rs describes the cases. */
#define _GNU_SOURCE
#include "aedile.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

AEDILE_MANIFEST("manifest.json");

static plugin_string_t selected;

/* The bytes before the text look like a huge heap chunk, so freeing it traps. */
static const char GUARDED_OK[] = "\x7f\x7f\x7f\x7f\x7f\x7f\x7f\x7fok";

static bool is(const char *name) {
    return selected.len == strlen(name) && !memcmp(selected.ptr, name, selected.len);
}

static void crash(void) { assert(!"boom"); }

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json,
                                                            plugin_string_t *error) {
    uint64_t top;
    const aedile_field_t fields[] = {{"case", AEDILE_STRING, &selected, 0, 0},
                                     {"top", AEDILE_NUMBER, &top, 1, 100}};
    if (!aedile_configure(json, fields, 2, error)) return false;
    if (is("crash-in-configure")) crash();
    return true;
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report,
                                                 aedile_failure_t *failure) {
    plugin_string_t json, invalid;
    aedile_maintenance_job_config(&json);
    if (!exports_aedile_maintenance_maintenance_validate_config(&json, &invalid))
        return aedile_reject(failure, invalid);
    *report = (aedile_report_t){.summary = aedile_static(GUARDED_OK + 8)};

    if (is("retry")) return aedile_retry(failure, 1500, aedile_static("later"));
    if (is("reject")) return aedile_reject(failure, aedile_static("never"));
    if (is("exit")) exit(3);
    if (is("abort")) abort();
    if (is("binary")) puts("\xff \xed\xa0\x80 \xe2\x9c\x93 \xe2\x9c");
    if (is("sandbox")) assert(!getenv("PATH"));
    if (is("time")) report->summary = aedile_format("%lld", (long long)time(NULL));
    if (is("crash")) {
        puts("before");
        crash();
    }
    if (is("print")) {
        printf("straße %d\n", 1);
        plugin_string_t line = aedile_static("logged");
        aedile_maintenance_logging_log(AEDILE_MAINTENANCE_LOGGING_LEVEL_ERROR, &line);
        fputs("warning\n", stderr);
        printf("last");
    }
    if (is("flood")) {
        for (int line = 0; line < 1000; line++) printf("%068d\n", line);
        crash();
    }
    if (is("library")) {
        static char text[32];
        struct tm date = {0};
        strptime("29 Feb 2024", "%d %b %Y", &date);
        size_t len = strftime(text, sizeof text, "%Y-%m-%d", &date);
        snprintf(text + len, sizeof text - len, " %.2f", 1.5);
        report->summary = aedile_static(text);
    }
    if (is("random")) {
        unsigned long long bits;
        getentropy(&bits, sizeof bits);
        report->summary = aedile_format("%llu", bits);
    }
    if (is("run")) {
        const char *triggers[] = {[AEDILE_MAINTENANCE_RUN_TRIGGER_SCHEDULE] = "schedule",
                                  [AEDILE_MAINTENANCE_RUN_TRIGGER_REQUEST] = "request",
                                  [AEDILE_MAINTENANCE_RUN_TRIGGER_PASS] = "pass"};
        aedile_run_t run;
        if (!aedile_current_run(&run, failure)) return false;
        long long scheduled_at = run.scheduled_at.is_some ? run.scheduled_at.val : -1;
        report->summary = aedile_format("%.*s %s %lld", (int)run.id.len, (char *)run.id.ptr,
                                        triggers[run.trigger], scheduled_at);
    }
    if (is("host-error")) {
        aedile_maintenance_types_answer_t answer;
        aedile_maintenance_types_host_error_t error;
        if (!aedile_maintenance_commands_expire_reservations(&answer, &error))
            return aedile_fail(failure, &error);
    }
    if (is("bucket") || is("outside")) {
        plugin_string_t key = aedile_static(is("bucket") ? "file" : "../file");
        plugin_list_u8_t contents = {(uint8_t[]){0, 255}, 2};
        plugin_option_list_u8_t stored;
        aedile_call_error_t error;
        if (!aedile_maintenance_bucket_get(&key, 0, 100, &stored, &error) ||
            (!stored.is_some && !aedile_maintenance_bucket_put(&key, &contents, &error)))
            return aedile_fail_call(failure, &error);
    }
    return true;
}
