#include "stage.h"

#include <string.h>

// Change it together with the format.
static const uint8_t FORMAT = 1;

void serialize(const uint8_t *value, size_t length, uint8_t *stored) {
    stored[0] = FORMAT;
    memcpy(stored + 1, value, length);
}

const uint8_t *deserialize(const uint8_t *stored, size_t length) {
    return length > 0 && stored[0] == FORMAT ? stored + 1 : NULL;
}
