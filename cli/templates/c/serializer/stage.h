// The format of cache entries. A value arrives as CBOR. This format keeps that, after a byte that says which format it is. Put your own in its
// place.
#pragma once
#include <stddef.h>
#include <stdint.h>

// Writes `length + 1` bytes.
void serialize(const uint8_t *value, size_t length, uint8_t *stored);

// The value within the stored bytes, which is one byte shorter. NULL for another format.
const uint8_t *deserialize(const uint8_t *stored, size_t length);
