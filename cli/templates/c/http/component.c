// An HTTP handler that counts the visits to each page.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "handler.h"
#include "counts.h"

// Reads the count of a page. This function and the next three return false with an error.
static bool read_count(bellwether_sync_cache_borrow_cache_t visits, handler_string_t *page, uint32_t *count,
                       bellwether_sync_types_error_t *error) {
    handler_list_string_t keys = {page, 1};
    // An option that is zero has its default.
    bellwether_sync_cache_get_options_t options = {0};
    bellwether_sync_cache_list_result_reading_error_t results;
    if (!bellwether_sync_cache_method_cache_get(visits, &keys, &options, &results, error)) return false;
    bellwether_sync_cache_result_reading_error_t result = results.ptr[0];
    free(results.ptr);
    if (result.is_err) {
        *error = result.val.err;
        return false;
    }
    bellwether_sync_cache_reading_t *known = &result.val.ok;
    *count = known->tag == BELLWETHER_SYNC_CACHE_READING_HIT ? decode(known->val.hit.ptr, known->val.hit.len) : 0;
    bellwether_sync_cache_reading_free(known);
    return true;
}

static bool write_count(bellwether_sync_cache_borrow_cache_t visits, handler_string_t *page, uint32_t count,
                        bellwether_sync_types_error_t *error) {
    uint8_t cbor[5];
    encode(count, cbor);
    bellwether_sync_cache_tuple2_string_cbor_t entry = {*page, {cbor, sizeof cbor}};
    bellwether_sync_cache_list_tuple2_string_cbor_t entries = {&entry, 1};
    bellwether_sync_cache_set_options_t options = {0};
    handler_list_bool_t stored;
    if (!bellwether_sync_cache_method_cache_set(visits, &entries, &options, &stored, error)) return false;
    handler_list_bool_free(&stored);
    return true;
}

// Counts a visit.
static bool count_visit(handler_string_t *page, uint32_t *count, bellwether_sync_types_error_t *error) {
    handler_string_t name;
    handler_string_set(&name, "visits");
    bellwether_sync_cache_options_t options = {0};
    bellwether_sync_cache_own_cache_t own_cache;
    if (!bellwether_sync_cache_static_cache_open(&name, &options, &own_cache, error)) return false;
    bellwether_sync_cache_borrow_cache_t visits = bellwether_sync_cache_borrow_cache(own_cache);
    bool counted = read_count(visits, page, count, error) && write_count(visits, page, ++*count, error);
    // With reuse, the instance outlives the request. So handles are dropped, and memory is freed.
    bellwether_sync_cache_cache_drop_own(own_cache);
    return counted;
}

// The same with a lock, as two visitors can come at the same time.
static bool visit(handler_string_t *page, uint32_t *count, bellwether_sync_types_error_t *error) {
    bellwether_sync_lock_target_t target = {.tag = BELLWETHER_SYNC_LOCK_TARGET_ONE, .val.one = *page};
    bellwether_sync_lock_options_t options = {0};
    bellwether_sync_lock_own_lock_t lock;
    if (!bellwether_sync_lock_static_lock_open(&target, &options, &lock, error)) return false;
    bellwether_sync_lock_wait_t forever = {.tag = BELLWETHER_SYNC_TYPES_WAIT_FOREVER};
    bellwether_sync_lock_option_own_guard_t guard;
    bool acquired = bellwether_sync_lock_method_lock_acquire(bellwether_sync_lock_borrow_lock(lock), &forever, &guard, error);
    bellwether_sync_lock_lock_drop_own(lock);
    if (!acquired) return false;
    bool counted = count_visit(page, count, error);
    // This releases the lock.
    bellwether_sync_lock_guard_drop_own(guard.val);
    return counted;
}

static void respond(wasi_http_types_own_response_outparam_t out, uint16_t status, const char *text) {
    wasi_http_types_own_outgoing_response_t own_response = wasi_http_types_constructor_outgoing_response(wasi_http_types_constructor_fields());
    wasi_http_types_borrow_outgoing_response_t response = wasi_http_types_borrow_outgoing_response(own_response);
    wasi_http_types_method_outgoing_response_set_status_code(response, status);
    wasi_http_types_own_outgoing_body_t body;
    wasi_http_types_method_outgoing_response_body(response, &body);
    wasi_http_types_result_own_outgoing_response_error_code_t answer = {.is_err = false, .val.ok = own_response};
    wasi_http_types_static_response_outparam_set(out, &answer);

    wasi_http_types_own_output_stream_t stream;
    wasi_http_types_method_outgoing_body_write(wasi_http_types_borrow_outgoing_body(body), &stream);
    handler_list_u8_t bytes = {(uint8_t *)text, strlen(text)};
    wasi_io_streams_stream_error_t closed;
    wasi_io_streams_method_output_stream_blocking_write_and_flush(wasi_io_streams_borrow_output_stream(stream), &bytes, &closed);
    wasi_io_streams_output_stream_drop_own(stream);
    wasi_http_types_error_code_t error;
    wasi_http_types_static_outgoing_body_finish(body, NULL, &error);
}

void exports_wasi_http_incoming_handler_handle(exports_wasi_http_incoming_handler_own_incoming_request_t request,
                                               exports_wasi_http_incoming_handler_own_response_outparam_t out) {
    handler_string_t page;
    if (!wasi_http_types_method_incoming_request_path_with_query(wasi_http_types_borrow_incoming_request(request), &page)) {
        handler_string_dup(&page, "/");
    }
    wasi_http_types_incoming_request_drop_own(request);
    uint32_t count;
    bellwether_sync_types_error_t error;
    char text[1024];
    if (visit(&page, &count, &error)) {
        snprintf(text, sizeof text, "visit %u of %.*s\n", (unsigned)count, (int)page.len, (char *)page.ptr);
        respond(out, 200, text);
    } else {
        snprintf(text, sizeof text, "%.*s\n", (int)error.message.len, (char *)error.message.ptr);
        respond(out, 503, text);
        bellwether_sync_types_error_free(&error);
    }
    handler_string_free(&page);
}
