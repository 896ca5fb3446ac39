// A program that greets Ann. The greeting is computed once, for all programs with the same store.
#include <stdio.h>
#include <stdlib.h>

#include "greeting.h"
#include "program.h"

// Prints why the program ends. The message of an error names the problem and the remedy.
static bool failed(program_string_t *why) {
    fprintf(stderr, "%.*s\n", (int)why->len, (char *)why->ptr);
    return false;
}

// Stores a value for an hour, and wakes the callers that wait for it.
static bool fill(bellwether_sync_cache_own_vacancy_t vacancy, bellwether_sync_cache_cbor_t value) {
    bellwether_sync_cache_tuple2_borrow_vacancy_cbor_t entry = {bellwether_sync_cache_borrow_vacancy(vacancy), value};
    bellwether_sync_cache_list_tuple2_borrow_vacancy_cbor_t entries = {&entry, 1};
    bellwether_sync_cache_fill_options_t options = {.expire = {true, 3600000}};
    bellwether_sync_cache_list_result_filling_error_t results;
    bellwether_sync_types_error_t error;
    if (!bellwether_sync_cache_static_vacancy_fill(&entries, &options, &results, &error)) return failed(&error.message);
    if (results.ptr[0].is_err) return failed(&results.ptr[0].val.err.message);
    bellwether_sync_cache_list_result_filling_error_free(&results);
    bellwether_sync_cache_vacancy_drop_own(vacancy);
    return true;
}

bool exports_wasi_cli_run_run(void) {
    bellwether_sync_types_error_t error;
    program_string_t cache_name, key;
    program_string_set(&cache_name, "greetings");
    program_string_set(&key, "Ann");

    // An option that is zero has its default.
    bellwether_sync_cache_options_t defaults = {0};
    bellwether_sync_cache_own_cache_t own_cache;
    if (!bellwether_sync_cache_static_cache_open(&cache_name, &defaults, &own_cache, &error)) return failed(&error.message);
    bellwether_sync_cache_borrow_cache_t greetings = bellwether_sync_cache_borrow_cache(own_cache);

    // If the greeting is missing, one caller gets the vacancy and computes it. The others wait in `lookup`.
    program_list_string_t keys = {&key, 1};
    bellwether_sync_cache_lookup_options_t options = {.wait = {BELLWETHER_SYNC_TYPES_WAIT_UP_TO, {30000}}};
    bellwether_sync_cache_outcome_t found;
    do {
        bellwether_sync_cache_list_outcome_t outcomes;
        if (!bellwether_sync_cache_method_cache_lookup(greetings, &keys, &options, &outcomes, &error)) return failed(&error.message);
        found = outcomes.ptr[0];
        free(outcomes.ptr);
    } while (found.tag == BELLWETHER_SYNC_CACHE_OUTCOME_BUSY);
    if (found.tag == BELLWETHER_SYNC_CACHE_OUTCOME_FAILED) return failed(&found.val.failed);

    bellwether_sync_cache_cbor_t value;
    if (found.tag == BELLWETHER_SYNC_CACHE_OUTCOME_HIT) {
        value = found.val.hit;
    } else {
        // If the program ends early, the host passes the vacancy to the next caller.
        value.ptr = greet("Ann", &value.len);
        if (!fill(found.val.vacant, value)) return false;
    }

    size_t start = text_start(value.ptr);
    if (start == 0) {
        fprintf(stderr, "the cached value is not a text\n");
        return false;
    }
    printf("%.*s\n", (int)(value.len - start), (char *)value.ptr + start);
    free(value.ptr);
    return !ferror(stdout);
}
