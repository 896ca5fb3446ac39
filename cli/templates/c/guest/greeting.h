// What the program computes, as CBOR, which is what caches store.
#pragma once
#include <stddef.h>
#include <stdint.h>

// Returns a greeting as CBOR and sets its size. The caller frees it.
uint8_t *greet(const char *name, size_t *size);

// Where the characters of a text in CBOR start. 0 if the value is not a text.
size_t text_start(const uint8_t *cbor);
