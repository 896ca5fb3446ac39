// The compression of cache entries: the size of the original, and then runs of the same byte as their length and the byte. Put your own algorithm
// in its place.
#pragma once
#include <stddef.h>
#include <stdint.h>

// Writes at most `length` bytes, and returns how many. 0 for bytes that do not get smaller: they are stored as they are.
size_t compress(const uint8_t *plain, size_t length, uint8_t *packed);

// The size of the original. UINT64_MAX for a damaged entry.
uint64_t original_size(const uint8_t *packed, size_t length);

// Writes as many bytes as `original_size` says.
void decompress(const uint8_t *packed, size_t length, uint8_t *plain);
