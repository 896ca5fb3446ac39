#!/bin/sh
# Builds {{name}}.wasm. Needs Node.js 26 with npm, and from Debian: clang, lld, wasi-libc and libclang-rt-14-dev-wasm32.
# On other systems, set WASI_SDK_PATH to the folder of wasi-sdk. `WASM_CFLAGS=-Wl,--strip-debug` leaves the lines of the source out.
# `bindings` was made from `wit`. After a change there:
#   cargo install wit-bindgen-cli --version 0.61.1 --locked --no-default-features --features c
#   wit-bindgen c wit --world {{world}} --out-dir bindings
set -e
cd "$(dirname "$0")"
mkdir -p build
compile() { "${WASI_SDK_PATH:+$WASI_SDK_PATH/bin/}clang" --target=wasm32-wasi -mexec-model=reactor "$@"; }
if ! echo '#include <stdio.h>' | compile -x c -o build/probe -; then
    echo "the build needs a clang for WebAssembly, which Apple's is not: install the packages that build.sh names, or wasi-sdk with WASI_SDK_PATH" >&2
    exit 1
fi
command -v node >/dev/null || { echo "the build needs Node.js 26 or newer with npm: install them" >&2; exit 1; }
node check-node.mjs
compile -O2 -g -Wall $WASM_CFLAGS -Ibindings \
    -o build/core.wasm component.c output.c {{logic}}.c bindings/{{world_snake}}.c bindings/{{world_snake}}_component_type.o
[ -x node_modules/.bin/jco ] || npm install --silent --no-save --no-audit --no-fund @bytecodealliance/jco@1.43.0
node_modules/.bin/jco new build/core.wasm --wasi-reactor -o {{name}}.wasm
