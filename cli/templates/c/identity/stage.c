#include "stage.h"

#include <string.h>

size_t generate(const uint8_t *key, size_t key_length, const uint8_t *content, size_t content_length, char *name) {
    char digits[20];
    size_t count = 0, end = 0;
    for (size_t left = key_length; count == 0 || left; left /= 10) digits[count++] = (char)('0' + left % 10);
    while (count) name[end++] = digits[--count];
    name[end++] = ':';
    memcpy(name + end, key, key_length);
    end += key_length;
    for (size_t at = 0; at < content_length; at++) {
        name[end++] = "0123456789abcdef"[content[at] >> 4];
        name[end++] = "0123456789abcdef"[content[at] & 15];
    }
    return end;
}
