// What the plugin does.
#pragma once
#include <stdbool.h>
#include <stddef.h>

// Writes a greeting of at most `size` bytes, with its end. False if there is no name, or if it is too long.
bool greet(const char *name, size_t length, char *greeting, size_t size);
