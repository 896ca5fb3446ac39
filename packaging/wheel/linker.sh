#!/bin/sh
# maturin packs only what cargo builds. So it builds an empty crate with this linker, whose output is the finished program.
# On Linux, maturin then checks that program's libraries, and names the wheel after the oldest glibc that it runs on.
set -eu
while [ "$1" != -o ]; do shift; done
exec cp "$BUILT_PROGRAM" "$2"
