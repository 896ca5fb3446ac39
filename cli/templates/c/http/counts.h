// The text of a response.
#pragma once
#include <stddef.h>
#include <stdint.h>

// Writes at most `size` bytes. The page does not end with a zero.
void describe(char *text, size_t size, int64_t count, const char *page, size_t length);
