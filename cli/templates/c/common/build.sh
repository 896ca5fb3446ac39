#!/bin/sh
# Builds {{name}}.wasm. Needs, from Debian: clang, lld, wasi-libc, libclang-rt-14-dev-wasm32 and npm.
# `bindings` was made from `wit`. After a change there:
#   cargo install wit-bindgen-cli --version 0.61.1 --locked --no-default-features --features c
#   wit-bindgen c wit --world {{world}} --out-dir bindings
set -e
cd "$(dirname "$0")"
mkdir -p build
clang --target=wasm32-wasi -mexec-model=reactor -O2 -Wall -Wl,--strip-debug -Ibindings \
    -o build/core.wasm component.c {{logic}}.c bindings/{{world_snake}}.c bindings/{{world_snake}}_component_type.o
[ -d node_modules ] || npm install --silent --no-save --no-audit --no-fund @bytecodealliance/jco@1.42.0
node_modules/.bin/jco new build/core.wasm --wasi-reactor -o {{name}}.wasm
