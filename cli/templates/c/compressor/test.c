#include <assert.h>
#include <string.h>

#include "stage.h"

int main(void) {
    uint8_t plain[1000], packed[1000], restored[1000];
    memset(plain, 7, sizeof plain);
    const size_t size = compress(plain, sizeof plain, packed);
    assert(size > 0 && original_size(packed, size) == sizeof plain);
    decompress(packed, size, restored);
    assert(memcmp(plain, restored, sizeof plain) == 0);
    assert(original_size(packed, size - 2) == UINT64_MAX);
    return 0;
}
