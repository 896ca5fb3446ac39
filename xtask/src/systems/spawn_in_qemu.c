// Preloaded into an emulated program, so that its children are emulated too. The program starts itself again to compile a
// component. The kernel would refuse that file without a handler in binfmt_misc, which needs root and affects the whole machine.

#include <errno.h>
#include <limits.h>
#include <spawn.h>
#include <stdlib.h>

// The emulator of a child is a native program, and cannot load this library.
__attribute__((constructor)) static void hide_from_children(void) {
    unsetenv("LD_PRELOAD");
}

int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                 char *const arguments[], char *const variables[]) {
    // In the child, /proc/self/exe would be the emulator.
    char program[PATH_MAX];
    if (!realpath(file, program)) return errno;

    size_t count = 0;
    while (arguments[count]) count++;
    char *emulated[count + 3];
    emulated[0] = "/usr/bin/env";
    emulated[1] = "qemu-aarch64";
    emulated[2] = program;
    for (size_t at = 1; at <= count; at++) emulated[at + 2] = arguments[at];
    return posix_spawn(pid, emulated[0], actions, attributes, emulated, variables);
}
