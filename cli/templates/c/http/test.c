#include <assert.h>

#include "counts.h"

int main(void) {
    uint8_t cbor[5];
    encode(100000, cbor);
    assert(decode(cbor, 5) == 100000);
    assert(decode((uint8_t[]){0x07}, 1) == 7);
    assert(decode((uint8_t[]){0x19, 0x03, 0xe8}, 3) == 1000);
    return 0;
}
