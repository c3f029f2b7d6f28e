/* The job of src/ledger.rs, which defines VERSION and MEMO. Step N of a run is a transaction that
 * adds N to a balance and inserts an entry. Each tick does a batch of steps, then saves its cursor. */
#include "aedile.h"

#include <stdlib.h>
#include <string.h>

AEDILE_MANIFEST("manifest.json");

#define SQL(name) aedile_maintenance_sql_##name
#define SQL_CASE(name) AEDILE_MAINTENANCE_SQL_##name
#define TEXT(string) (int)(string).len, (char *)(string).ptr

/* The configuration, which a run's input overrides. */
static plugin_string_t database = {(uint8_t *)"app", 3};
static uint64_t steps = 1, batch = UINT32_MAX;
static bool keyed = true;
/* A URL that is notified at each stage. The job waits for its response. */
static plugin_string_t observer;
/* What each transaction also does before it commits. */
static plugin_string_t last_statement;
static bool traps;

static aedile_run_t run;
static uint64_t step;
static bool is_postgres;
static SQL(sql_error_t) error;

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json, plugin_string_t *problem) {
    aedile_field_t fields[] = {
        {"database", AEDILE_STRING, &database, 0, 0},
        {"steps", AEDILE_NUMBER, &steps, 1, UINT32_MAX},
        {"batch", AEDILE_NUMBER, &batch, 1, UINT32_MAX},
        {"keyed", AEDILE_BOOL, &keyed, 0, 0},
        {"observer", AEDILE_STRING, &observer, 0, 0},
        {"last-statement", AEDILE_STRING, &last_statement, 0, 0},
        {"traps", AEDILE_BOOL, &traps, 0, 0},
    };
    return aedile_configure(json, fields, sizeof fields / sizeof *fields, problem);
}

/* Returns the observer's status code, or 0 if it has not responded. */
static int announce(const char *stage) {
    if (observer.len == 0) return 200;
    plugin_string_t plugin, node;
    aedile_maintenance_job_plugin(&plugin);
    aedile_maintenance_job_node(&node);
    plugin_string_t body = aedile_format(
        "{\"stage\": \"%s\", \"plugin\": \"%.*s\", \"node\": \"%.*s\", \"run\": \"%.*s\", \"step\": %llu, "
        "\"requested\": %s, \"version\": %d}",
        stage, TEXT(plugin), TEXT(node), TEXT(run.id), step,
        run.trigger == AEDILE_MAINTENANCE_RUN_TRIGGER_REQUEST ? "true" : "false", VERSION);
    aedile_maintenance_http_request_t request = {
        .method = aedile_static("POST"), .url = observer, .body = {body.ptr, body.len}, .timeout_ms = 60000};
    aedile_maintenance_http_response_t response;
    aedile_call_error_t refusal;
    return aedile_maintenance_http_send(&request, &response, &refusal) ? response.status : 0;
}

/* Reports `error`, but not a message that quotes the memo: only the host could then disclose it. */
static bool fail(aedile_failure_t *failure) {
    plugin_string_t reason = aedile_format("%.*s", TEXT(error.message));
    if (strstr((char *)reason.ptr, MEMO)) reason = aedile_static("quotes-memo");
    if (error.kind == SQL_CASE(SQL_ERROR_KIND_OUTCOME_UNKNOWN)) announce("unknown");
    bool is_temporary = error.kind >= SQL_CASE(SQL_ERROR_KIND_CONFLICT);
    return is_temporary ? aedile_retry(failure, 0, reason) : aedile_reject(failure, reason);
}

/* Runs a statement with the first `count` of the step, the run's id and the memo. */
static bool execute(plugin_string_t statement, size_t count) {
    SQL(value_t) values[] = {
        {SQL_CASE(VALUE_INTEGER), {.integer = step}},
        {SQL_CASE(VALUE_TEXT), {.text = run.id}},
        {SQL_CASE(VALUE_TEXT), {.text = aedile_static(MEMO)}},
    };
    SQL(list_value_t) parameters = {values, count};
    SQL(result_set_t) result;
    return SQL(execute)(&database, &statement, &parameters, &result, &error);
}

static bool post(plugin_string_t *key, aedile_failure_t *failure) {
    plugin_list_u8_t result = {(uint8_t *)&step, sizeof step};
    SQL(start_t) start;
    if (!SQL(begin)(&database, key, &start, &error)) return fail(failure);
    if (start.tag == SQL_CASE(START_REDUNDANT)) {
        plugin_list_u8_t stored = start.val.redundant;
        bool is_same = stored.len == result.len && memcmp(stored.ptr, result.ptr, result.len) == 0;
        announce("redundant");
        return is_same || AEDILE_REJECT(failure, "step %llu has another's result", step);
    }
    const char *update = is_postgres ? "UPDATE account SET balance = balance + $1 WHERE id = 1"
                                     : "UPDATE account SET balance = balance + ? WHERE id = 1";
    const char *insert = is_postgres ? "INSERT INTO entry VALUES ($1, $2, $3)" : "INSERT INTO entry VALUES (?, ?, ?)";
    if (!execute(aedile_static(update), 1) || !execute(aedile_static(insert), 3)) return fail(failure);
    if (last_statement.len > 0 && !execute(last_statement, 0)) return fail(failure);
    if (traps) __builtin_trap();
    announce("open");
    return SQL(commit)(&database, &result, &error) || fail(failure);
}

bool aedile_tick(aedile_report_t *report, aedile_failure_t *failure) {
    *report = (aedile_report_t){0};
    plugin_string_t json, problem, dialect;
    aedile_maintenance_job_config(&json);
    exports_aedile_maintenance_maintenance_validate_config(&json, &problem);
    if (aedile_maintenance_run_input(&json) && !exports_aedile_maintenance_maintenance_validate_config(&json, &problem))
        return aedile_reject(failure, problem);
    if (!aedile_current_run(&run, failure)) return false;
    char *cursor = (char *)aedile_format("%.*s", TEXT(run.id)).ptr;
    if (!aedile_get_u64(cursor, &step, failure)) return false;

    int admission = announce("start");
    if (admission == 0) return aedile_retry(failure, 0, aedile_static("the observer has not responded"));
    if (admission != 200) return true;

    if (!SQL(dialect)(&database, &dialect, &error)) return fail(failure);
    is_postgres = dialect.ptr[0] == 'p';
    for (; step < steps && report->done < batch; report->done++) {
        plugin_string_t key = aedile_format("%s/%llu", cursor, ++step);
        if (!post(keyed ? &key : NULL, failure)) return false;
        free(key.ptr);
    }
    announce("end");
    report->summary = aedile_format("posted up to step %llu", step);
    report->more = step < steps;
    return !report->more || aedile_set_u64(cursor, step, failure);
}
