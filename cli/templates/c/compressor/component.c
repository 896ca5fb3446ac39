// The component: a compressor.
#include <stdlib.h>
#include <string.h>

#include "compressor_stage_with_settings.h"
#include "stage.h"

// The bindings begin each name with that of the world.
#define WIT(name) compressor_stage_with_settings_##name

static size_t min_size;

// Returns what is wrong with a setting, or NULL.
static const char *set(const WIT(string_t) *name, const WIT(list_u8_t) *value) {
    if (name->len != strlen("min_size") || memcmp(name->ptr, "min_size", name->len)) return "the only setting is `min_size`";
    min_size = 0;
    for (size_t at = 0; at < value->len; at++) {
        if (at == 9 || value->ptr[at] < '0' || value->ptr[at] > '9') return "`min_size` is not a number of up to 9 digits";
        min_size = min_size * 10 + (value->ptr[at] - '0');
    }
    return NULL;
}

// Runs once for each instance. `--setting min_size=64` leaves shorter values as they are.
bool exports_bellwether_core_settings_configure(WIT(list_tuple2_string_list_u8_t) *settings, WIT(string_t) *err) {
    const char *wrong = NULL;
    for (size_t at = 0; at < settings->len && !wrong; at++) wrong = set(&settings->ptr[at].f0, &settings->ptr[at].f1);
    WIT(list_tuple2_string_list_u8_free)(settings);
    if (wrong) WIT(string_dup)(err, wrong);
    return !wrong;
}

bool exports_bellwether_core_compressor_compress(WIT(list_u8_t) *bytes, WIT(option_list_u8_t) *ret, WIT(string_t) *err) {
    (void)err;
    uint8_t *packed = malloc(bytes->len + 1);
    if (!packed) abort();
    const size_t size = bytes->len < min_size ? 0 : compress(bytes->ptr, bytes->len, packed);
    WIT(list_u8_free)(bytes);
    ret->is_some = size > 0;
    if (ret->is_some) {
        ret->val = (WIT(list_u8_t)){packed, size};
    } else {
        free(packed);
    }
    return true;
}

bool exports_bellwether_core_compressor_decompress(WIT(list_u8_t) *bytes, uint64_t max_size,
                                                   WIT(list_u8_t) *ret, WIT(string_t) *err) {
    const uint64_t size = original_size(bytes->ptr, bytes->len);
    // Before memory is allocated: the entry can be damaged, and claim any size.
    const bool good = size <= max_size && size < SIZE_MAX;
    if (good) {
        ret->len = (size_t)size;
        ret->ptr = malloc(ret->len ? ret->len : 1);
        if (!ret->ptr) abort();
        decompress(bytes->ptr, bytes->len, ret->ptr);
    } else {
        WIT(string_dup)(err, size == UINT64_MAX ? "the entry is damaged" : "the entry is larger than allowed");
    }
    WIT(list_u8_free)(bytes);
    return good;
}
