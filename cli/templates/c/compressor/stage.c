#include "stage.h"

#include <string.h>

enum { SIZE = sizeof(uint64_t) };

size_t compress(const uint8_t *plain, size_t length, uint8_t *packed) {
    size_t end = SIZE;
    for (size_t at = 0; at < length;) {
        size_t run = 1;
        while (run < 255 && at + run < length && plain[at + run] == plain[at]) run++;
        if (end + 2 >= length) return 0;
        packed[end++] = (uint8_t)run;
        packed[end++] = plain[at];
        at += run;
    }
    if (end >= length) return 0;
    const uint64_t size = length;
    memcpy(packed, &size, SIZE);
    return end;
}

uint64_t original_size(const uint8_t *packed, size_t length) {
    uint64_t size, sum = 0;
    if (length < SIZE || length % 2) return UINT64_MAX;
    memcpy(&size, packed, SIZE);
    for (size_t at = SIZE; at < length; at += 2) sum += packed[at];
    return sum == size ? size : UINT64_MAX;
}

void decompress(const uint8_t *packed, size_t length, uint8_t *plain) {
    for (size_t at = SIZE; at < length; at += 2) {
        memset(plain, packed[at + 1], packed[at]);
        plain += packed[at];
    }
}
