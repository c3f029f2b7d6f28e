/* The jobs of jobs.rs. The configuration's `job` selects one. */
#include "aedile.h"

#include <string.h>

AEDILE_MANIFEST("manifest.json");

static aedile_call_error_t error;
#define CALL(call) if (!aedile_maintenance_##call) return aedile_fail_call(failure, &error)

static plugin_string_t job, url;

static bool is_job(const char *name) {
    return job.len == strlen(name) && memcmp(job.ptr, name, job.len) == 0;
}

bool exports_aedile_maintenance_maintenance_validate_config(plugin_string_t *json, plugin_string_t *problem) {
    aedile_field_t fields[] = {{"job", AEDILE_STRING, &job, 0, 0}, {"url", AEDILE_STRING, &url, 0, 0}};
    return aedile_configure(json, fields, 2, problem);
}

/* Stores the length of a feed. */
static bool poll(aedile_failure_t *failure) {
    aedile_maintenance_http_request_t request = {.method = aedile_static("GET"), .url = url};
    aedile_maintenance_http_response_t response;
    CALL(http_send(&request, &response, &error));
    plugin_string_t line = aedile_format("got %d bytes", (int)response.body.len);
    aedile_maintenance_logging_log(AEDILE_MAINTENANCE_LOGGING_LEVEL_INFO, &line);
    if (response.body.len == 0 && !is_job("lenient-poll")) return aedile_reject(failure, aedile_static("empty"));
    return aedile_set_u64("length", response.body.len, failure);
}

/* Finds or creates /in, and reads its first five records. */
static bool open_stream(uint64_t *id, aedile_maintenance_records_record_page_t *page, aedile_failure_t *failure) {
    plugin_string_t name = aedile_static("/in"), type = aedile_static("text/plain");
    CALL(records_create(&name, &type, id, &error));
    CALL(records_read(*id, 0, 5, page, &error));
    return true;
}

static bool heartbeat(aedile_failure_t *failure) {
    uint64_t id, end;
    aedile_maintenance_records_record_page_t page;
    aedile_maintenance_records_new_record_t beat = {.body = {true, {(uint8_t *)"x", 1}}};
    aedile_maintenance_records_list_new_record_t beats = {&beat, 1};
    aedile_maintenance_records_append_error_t refusal;
    if (!open_stream(&id, &page, failure)) return false;
    return aedile_maintenance_records_append(id, page.end_offset, &beats, &end, &refusal) ||
           aedile_fail_append(failure, &refusal);
}

static bool increment(const char *key, aedile_failure_t *failure) {
    uint64_t count = 0;
    return aedile_get_u64(key, &count, failure) && aedile_set_u64(key, count + 1, failure);
}

static bool trim_to(uint64_t offset, aedile_failure_t *failure) {
    uint64_t id;
    aedile_maintenance_records_record_page_t page;
    aedile_maintenance_state_stream_t stream;
    if (!open_stream(&id, &page, failure)) return false;
    if (page.start_offset == offset || !aedile_maintenance_state_get_stream(id, &stream)) return true;
    aedile_maintenance_commands_trim_t trim = {id, stream.epoch, offset};
    aedile_maintenance_commands_list_trim_t trims = {&trim, 1};
    aedile_maintenance_commands_list_answer_t answers;
    aedile_maintenance_commands_host_error_t refusal;
    if (!aedile_maintenance_commands_trim_stream(&trims, &answers, &refusal)) return aedile_fail(failure, &refusal);
    return aedile_answers(&answers, failure);
}

/* Deletes /in if it has records. The next tick creates it again. */
static bool empty_stream(aedile_failure_t *failure) {
    uint64_t id;
    aedile_maintenance_records_record_page_t page;
    if (!open_stream(&id, &page, failure)) return false;
    if (page.end_offset == 0) return true;
    plugin_string_t name = aedile_static("/in");
    aedile_maintenance_streams_stream_end_t end = {id, page.end_offset};
    aedile_maintenance_streams_list_stream_end_t ends = {&end, 1};
    aedile_maintenance_streams_answer_t answer;
    CALL(streams_delete_at(&name, &ends, &answer, &error));
    return true;
}

static bool count_and_write_file(aedile_failure_t *failure) {
    plugin_string_t key = aedile_static("file");
    plugin_list_u8_t contents = {(uint8_t *)"x", 1};
    CALL(bucket_put(&key, &contents, &error));
    return increment("count", failure);
}

bool exports_aedile_maintenance_maintenance_tick(aedile_report_t *report, aedile_failure_t *failure) {
    plugin_string_t json, problem;
    aedile_maintenance_job_config(&json);
    exports_aedile_maintenance_maintenance_validate_config(&json, &problem);
    *report = (aedile_report_t){0};
    if (is_job("poll") || is_job("lenient-poll")) return poll(failure);
    if (is_job("heartbeat")) return heartbeat(failure);
    if (is_job("two-counters")) return increment("a", failure) && increment("b", failure);
    if (is_job("trim")) return trim_to(5, failure);
    if (is_job("trim-too-far")) return trim_to(11, failure);
    if (is_job("empty")) return empty_stream(failure);
    if (is_job("count")) return count_and_write_file(failure);
    return aedile_reject(failure, aedile_static("no such job"));
}
