// The component: an identity.
#include <stdlib.h>

#include "identity_stage.h"
#include "stage.h"

bool exports_bellwether_core_identity_generate(identity_stage_string_t *cache, identity_stage_string_t *key,
                                               exports_bellwether_core_identity_cbor_t *maybe_content, identity_stage_string_t *ret,
                                               identity_stage_string_t *err) {
    (void)err;
    const uint8_t *content = maybe_content ? maybe_content->ptr : NULL;
    const size_t length = maybe_content ? maybe_content->len : 0;
    char *name = malloc(key->len + 2 * length + 21);
    if (!name) abort();
    ret->len = generate(key->ptr, key->len, content, length, name);
    ret->ptr = (uint8_t *)name;
    identity_stage_string_free(cache);
    identity_stage_string_free(key);
    if (maybe_content) exports_bellwether_core_identity_cbor_free(maybe_content);
    return true;
}
