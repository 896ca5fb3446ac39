#include "counts.h"

void encode(uint32_t number, uint8_t *cbor) {
    cbor[0] = 0x1a;
    for (int at = 0; at < 4; at++) cbor[at + 1] = number >> (24 - 8 * at);
}

uint32_t decode(const uint8_t *cbor, size_t length) {
    if (length == 1) return cbor[0];
    uint32_t number = 0;
    for (size_t at = 1; at < length; at++) number = number << 8 | cbor[at];
    return number;
}
