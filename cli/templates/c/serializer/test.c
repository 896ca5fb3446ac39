#include <assert.h>

#include "stage.h"

int main(void) {
    const uint8_t value[] = {0xf6};
    uint8_t stored[2];
    serialize(value, 1, stored);
    assert(deserialize(stored, 2)[0] == 0xf6);
    stored[0] = 2;
    assert(deserialize(stored, 2) == NULL);
    return 0;
}
