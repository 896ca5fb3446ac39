// The component: a serializer.
#include <stdlib.h>
#include <string.h>

#include "serializer_stage.h"
#include "stage.h"

bool exports_bellwether_core_serializer_serialize(exports_bellwether_core_serializer_cbor_t *value, serializer_stage_list_u8_t *ret,
                                                  serializer_stage_string_t *err) {
    (void)err;
    ret->len = value->len + 1;
    ret->ptr = malloc(ret->len);
    if (!ret->ptr) abort();
    serialize(value->ptr, value->len, ret->ptr);
    exports_bellwether_core_serializer_cbor_free(value);
    return true;
}

bool exports_bellwether_core_serializer_deserialize(serializer_stage_list_u8_t *bytes, exports_bellwether_core_serializer_cbor_t *ret,
                                                    serializer_stage_string_t *err) {
    const uint8_t *value = deserialize(bytes->ptr, bytes->len);
    if (value) {
        ret->len = bytes->len - 1;
        ret->ptr = malloc(ret->len ? ret->len : 1);
        if (!ret->ptr) abort();
        memcpy(ret->ptr, value, ret->len);
    } else {
        serializer_stage_string_dup(err, "the entry has another format");
    }
    serializer_stage_list_u8_free(bytes);
    return value != NULL;
}
