#include "counts.h"

#include <stdio.h>

void describe(char *text, size_t size, int64_t count, const char *page, size_t length) {
    snprintf(text, size, "visit %lld of %.*s\n", (long long)count, (int)length, page);
}
