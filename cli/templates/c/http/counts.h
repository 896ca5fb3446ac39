// Counts as CBOR, which is what caches store.
#pragma once
#include <stddef.h>
#include <stdint.h>

// Writes 5 bytes.
void encode(uint32_t number, uint8_t *cbor);

// A cache returns the shortest form, which has numbers below 24 in the first byte.
uint32_t decode(const uint8_t *cbor, size_t length);
