// A program that greets Ann. The greeting is computed once, for all programs with the same store.
#include <stdio.h>
#include <stdlib.h>

#include "greeting.h"
#include "program.h"

// Prints the text of an error, which names the problem and the remedy.
static bool failed(bellwether_sync_types_error_t *error) {
    if (error->tag == BELLWETHER_SYNC_TYPES_ERROR_NOT_HELD) {
        fprintf(stderr, "the lock was lost\n");
    } else {
        fprintf(stderr, "%.*s\n", (int)error->val.invalid.len, (char *)error->val.invalid.ptr);
    }
    return false;
}

bool exports_wasi_cli_run_run(void) {
    bellwether_sync_types_error_t error;
    program_string_t cache_name, key;
    program_string_set(&cache_name, "greetings");
    program_string_set(&key, "Ann");

    bellwether_sync_cache_own_cache_t own_cache;
    if (!bellwether_sync_cache_static_cache_open(&cache_name, NULL, &own_cache, &error)) return failed(&error);
    bellwether_sync_cache_borrow_cache_t greetings = bellwether_sync_cache_borrow_cache(own_cache);

    // If the greeting is missing, one caller gets the vacancy and computes it. The others wait in `lookup`.
    bellwether_sync_cache_found_t found;
    do {
        if (!bellwether_sync_cache_method_cache_lookup(greetings, &key, NULL, 30000, &found, &error)) return failed(&error);
    } while (found.tag == BELLWETHER_SYNC_CACHE_FOUND_BUSY);

    bellwether_sync_cache_cbor_t value;
    if (found.tag == BELLWETHER_SYNC_CACHE_FOUND_HIT) {
        value = found.val.hit;
    } else {
        // If the program ends early, the host passes the vacancy to the next caller.
        bellwether_sync_cache_borrow_vacancy_t vacancy = bellwether_sync_cache_borrow_vacancy(found.val.vacant);
        value.ptr = greet("Ann", &value.len);
        bellwether_sync_cache_milliseconds_t hour = 3600000;
        bool stored;
        if (!bellwether_sync_cache_method_vacancy_fill(vacancy, &value, &hour, &stored, &error)) return failed(&error);
        bellwether_sync_cache_vacancy_drop_own(found.val.vacant);
    }

    size_t start = text_start(value.ptr);
    if (start == 0) {
        fprintf(stderr, "the cached value is not a text\n");
        return false;
    }
    printf("%.*s\n", (int)(value.len - start), (char *)value.ptr + start);
    free(value.ptr);
    // A component without `main` has no end at which the output is flushed.
    return fflush(stdout) == 0;
}
