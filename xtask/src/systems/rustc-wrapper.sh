#!/usr/bin/env bash
# libproc generates its bindings from Apple's headers, and only on a Mac. Elsewhere it gets those that it ships for its documentation.
# It needs bash, because dash drops variables such as CARGO_BIN_EXE_bellwether-chaos.
set -eu
bindings=osx_libproc_bindings.rs
if [ "${CARGO_CRATE_NAME-}" = libproc ] && [ ! -e "$OUT_DIR/$bindings" ]; then
    # Cargo would check a file with a new date again.
    cp -p "$CARGO_MANIFEST_DIR/docs_rs/$bindings" "$OUT_DIR"
fi
exec "$@"
