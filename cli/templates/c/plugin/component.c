// The component: what `wit/plugin.wit` exports.
#include "greeting.h"
#include "plugin.h"

// Adds 1 to a counter. A get and a set could lose a visit, even under a lock. This function and the next return false with an error.
static bool count_visit(plugin_string_t *visitor, bellwether_sync_types_error_t *error) {
    plugin_string_t name;
    plugin_string_set(&name, "visits");
    // An option that is zero has its default.
    bellwether_sync_cache_options_t defaults = {0};
    bellwether_sync_cache_own_cache_t visits;
    if (!bellwether_sync_cache_static_cache_open(&name, &defaults, &visits, error)) return false;
    bellwether_sync_cache_operation_t add = {.tag = BELLWETHER_SYNC_CACHE_OPERATION_INCREMENT, .val.increment = 1};
    bellwether_sync_cache_set_options_t options = {0};
    bellwether_sync_cache_applied_t sum;
    bool counted = bellwether_sync_cache_method_cache_apply(bellwether_sync_cache_borrow_cache(visits), visitor, &add, &options, &sum, error);
    // With reuse, the instance outlives the call. So handles are dropped, and memory is freed.
    bellwether_sync_cache_cache_drop_own(visits);
    return counted;
}

// One caller at a time, on all machines. Work that must not overlap belongs under the lock; a counter alone needs none.
static bool receive(plugin_string_t *visitor, bellwether_sync_types_error_t *error) {
    bellwether_sync_lock_target_t target = {.tag = BELLWETHER_SYNC_LOCK_TARGET_ONE};
    plugin_string_set(&target.val.one, "reception");
    bellwether_sync_lock_options_t defaults = {0};
    bellwether_sync_lock_own_lock_t lock;
    if (!bellwether_sync_lock_static_lock_open(&target, &defaults, &lock, error)) return false;
    // A wait without a limit ends with a guard or an error.
    bellwether_sync_lock_wait_t wait = {.tag = BELLWETHER_SYNC_TYPES_WAIT_FOREVER};
    bellwether_sync_lock_option_own_guard_t guard;
    bool received = bellwether_sync_lock_method_lock_acquire(bellwether_sync_lock_borrow_lock(lock), &wait, &guard, error);
    if (received) {
        received = count_visit(visitor, error) && bellwether_sync_lock_method_guard_release(bellwether_sync_lock_borrow_guard(guard.val), error);
        // After an error, this releases the lock.
        bellwether_sync_lock_guard_drop_own(guard.val);
    }
    bellwether_sync_lock_lock_drop_own(lock);
    return received;
}

bool exports_plugin_greet(plugin_string_t *name, plugin_string_t *ret, plugin_string_t *err) {
    char greeting[256];
    bellwether_sync_types_error_t error;
    bool greeted = false;
    if (!greet((char *)name->ptr, name->len, greeting, sizeof greeting)) {
        plugin_string_dup(err, "the name is missing or too long");
    } else if (!receive(name, &error)) {
        plugin_string_dup_n(err, (char *)error.message.ptr, error.message.len);
        bellwether_sync_types_error_free(&error);
    } else {
        plugin_string_dup(ret, greeting);
        greeted = true;
    }
    plugin_string_free(name);
    return greeted;
}
