#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "greeting.h"

int main(void) {
    size_t size;
    uint8_t *cbor = greet("somebody with a long name", &size);
    assert(size == 36 && memcmp(cbor, "\x7a\0\0\0\x1fHello somebody with a long name", size) == 0);
    assert(text_start(cbor) == 5);
    free(cbor);
    assert(text_start((uint8_t[]){0x62, 'H', 'i'}) == 1);
    assert(text_start((uint8_t[]){0x78, 2, 'H', 'i'}) == 2);
    assert(text_start((uint8_t[]){0x07}) == 0);
    return 0;
}
