// The names of cache entries. Different entries need different names, so a name begins with the length of the key. Put your own rule in its place.
#pragma once
#include <stddef.h>
#include <stdint.h>

// Writes the name, and returns its length: at most 20 more than that of the key and twice that of the content.
size_t generate(const uint8_t *key, size_t key_length, const uint8_t *content, size_t content_length, char *name);
