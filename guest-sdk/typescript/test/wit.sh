#!/bin/sh
# Writes the WIT, the types and the `bundle.mjs` of an HTTP handler into `build`, for each version that a world can include.
set -e
root=../../..
templates=$root/cli/templates

project() {
    rm -rf "build/$1"
    mkdir -p "build/$1/wit/deps"
    cp -R "$root/$2" "build/$1/wit/deps"
    for file in $templates/wit/http/*.wit $templates/typescript/http/wit/*.wit; do
        sed "s/{{wasi}}/0.2.10/g; s/imports@1.3.0/imports@$1/" "$file" > "build/$1/wit/${file##*/}"
    done
    sed 's|bellwether-guest/build|../../../src/bundler/index.mjs|' "$3" > "build/$1/bundle.mjs"
    jco guest-types "build/$1/wit" --quiet --world-name handler-with-environment --out-dir "build/$1/types"
}

project 1.3.0 wit/sync $templates/typescript/common/bundle.mjs
project 1.2.0 wit/previous/1.2.0/sync $templates/typescript/common/bundle.mjs
project 1.1.0 wit/previous/1.1.0/sync $templates/typescript/common/bundle.mjs
project 1.0.0 wit/previous/1.0.0/sync host/released-bundle.mjs
project 0.2.1 wit/previous/0.2.1/sync host/released-bundle.mjs
# The declarations of WASI are the same in all, and may exist only once.
rm build/1.[012].0/types/interfaces/wasi-* build/0.2.1/types/interfaces/wasi-*
