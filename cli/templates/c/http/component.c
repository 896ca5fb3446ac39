// An HTTP handler that counts the visits to each page.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "handler.h"
#include "counts.h"

// Adds 1 to a counter. A get and a set could lose the visit of another client. This function and the next return false with an error.
static bool increment(bellwether_sync_cache_borrow_cache_t visits, handler_string_t *page, int64_t *count,
                      bellwether_sync_types_error_t *error) {
    // An option that is zero has its default.
    bellwether_sync_cache_entry_options_t entry = {0};
    bellwether_sync_cache_tuple2_option_cbor_own_revision_t read;
    if (!bellwether_sync_cache_method_cache_revise(visits, page, &entry, &read, error)) return false;
    bellwether_sync_cache_option_cbor_free(&read.f0);
    bellwether_sync_cache_borrow_revision_t revision = bellwether_sync_cache_borrow_revision(read.f1);
    bellwether_sync_cache_change_t change = {.tag = BELLWETHER_SYNC_CACHE_CHANGE_INCREMENT, .val.increment = 1};
    bellwether_sync_cache_commit_options_t options = {0};
    bellwether_sync_cache_commit_outcome_t outcome;
    bool counted;
    // The host pauses after each conflict, and gives up in the end.
    while ((counted = bellwether_sync_cache_method_revision_commit(revision, &change, &options, &outcome, error)) &&
           outcome.tag == BELLWETHER_SYNC_CACHE_COMMIT_OUTCOME_CONFLICT) {
        bellwether_sync_cache_commit_outcome_free(&outcome);
    }
    if (counted) *count = outcome.val.sum;
    bellwether_sync_cache_revision_drop_own(read.f1);
    return counted;
}

static bool visit(handler_string_t *page, int64_t *count, bellwether_sync_types_error_t *error) {
    handler_string_t name;
    handler_string_set(&name, "visits");
    bellwether_sync_cache_options_t options = {0};
    bellwether_sync_cache_own_cache_t visits;
    if (!bellwether_sync_cache_static_cache_open(&name, &options, &visits, error)) return false;
    bool counted = increment(bellwether_sync_cache_borrow_cache(visits), page, count, error);
    // With reuse, the instance outlives the request. So handles are dropped, and memory is freed.
    bellwether_sync_cache_cache_drop_own(visits);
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
    int64_t count;
    bellwether_sync_types_error_t error;
    char text[1024];
    if (visit(&page, &count, &error)) {
        describe(text, sizeof text, count, (char *)page.ptr, page.len);
        respond(out, 200, text);
    } else {
        snprintf(text, sizeof text, "%.*s\n", (int)error.message.len, (char *)error.message.ptr);
        respond(out, 503, text);
        bellwether_sync_types_error_free(&error);
    }
    handler_string_free(&page);
}
