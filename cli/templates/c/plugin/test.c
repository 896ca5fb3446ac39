#include <assert.h>
#include <string.h>

#include "greeting.h"

int main(void) {
    char greeting[16];
    assert(greet("Ann", 3, greeting, sizeof greeting) && strcmp(greeting, "Hello Ann") == 0);
    assert(!greet("", 0, greeting, sizeof greeting));
    assert(!greet("somebody else", 13, greeting, sizeof greeting));
    return 0;
}
