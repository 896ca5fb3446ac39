#include "greeting.h"

#include <stdio.h>

bool greet(const char *name, size_t length, char *greeting, size_t size) {
    int written = snprintf(greeting, size, "Hello %.*s", (int)length, name);
    return length > 0 && written > 0 && (size_t)written < size;
}
