#include "greeting.h"

#include <stdio.h>
#include <stdlib.h>

#define GREETING "Hello %s"

uint8_t *greet(const char *name, size_t *size) {
    size_t length = snprintf(NULL, 0, GREETING, name);
    *size = 5 + length;
    uint8_t *cbor = malloc(*size + 1);
    if (!cbor) abort();
    cbor[0] = 0x7a;
    for (int at = 0; at < 4; at++) cbor[at + 1] = length >> (24 - 8 * at);
    snprintf((char *)cbor + 5, length + 1, GREETING, name);
    return cbor;
}

// The length of a text is in the first byte, or in the 1, 2, 4 or 8 bytes after it.
size_t text_start(const uint8_t *cbor) {
    if (cbor[0] < 0x60 || cbor[0] > 0x7b) return 0;
    return cbor[0] < 0x78 ? 1 : 1 + (1 << (cbor[0] - 0x78));
}
