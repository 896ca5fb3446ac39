#include <assert.h>
#include <string.h>

#include "stage.h"

int main(void) {
    char name[40];
    const uint8_t content[] = {1};
    assert(generate((const uint8_t *)"home", 4, NULL, 0, name) == 6 && memcmp(name, "4:home", 6) == 0);
    assert(generate((const uint8_t *)"home", 4, content, 1, name) == 8 && memcmp(name, "4:home01", 8) == 0);
    return 0;
}
