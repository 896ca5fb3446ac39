#include <assert.h>
#include <string.h>

#include "counts.h"

int main(void) {
    char text[32];
    describe(text, sizeof text, 7, "/homeless", 5);
    assert(strcmp(text, "visit 7 of /home\n") == 0);
    return 0;
}
