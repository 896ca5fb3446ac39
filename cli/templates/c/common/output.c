// A component without `main` has no end at which its output is flushed. Without a buffer, `printf` loses nothing, even before a trap.
#include <stdio.h>

__attribute__((constructor)) static void print_at_once(void) {
    setvbuf(stdout, NULL, _IONBF, 0);
}
