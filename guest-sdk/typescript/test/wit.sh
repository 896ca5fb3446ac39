#!/bin/sh
# Writes two projects of an HTTP handler into `build`: one as `bellwether new` creates it, and one with its own options for the bundler.
set -e
root=../../..
templates=$root/cli/templates

project() {
    rm -rf "build/$1"
    mkdir -p "build/$1/wit/deps"
    cp -R $root/wit/sync "build/$1/wit/deps"
    for file in $templates/wit/http/*.wit $templates/typescript/http/wit/*.wit; do
        sed "s/{{wasi}}/0.2.10/g" "$file" > "build/$1/wit/${file##*/}"
    done
    sed 's|bellwether-guest/build|../../../src/bundler/index.mjs|' "$2" > "build/$1/bundle.mjs"
}

# A package that does at its top what a project's own modules must not.
mkdir -p build/node_modules/early
echo 'export const number = Math.random();' > build/node_modules/early/random.js
echo 'export const variable = process.env.EARLY;' > build/node_modules/early/variable.js

project handler $templates/typescript/common/bundle.mjs
project own-bundler host/own-bundle.mjs
jco guest-types build/handler/wit --quiet --world-name handler-with-environment --out-dir build/handler/types
