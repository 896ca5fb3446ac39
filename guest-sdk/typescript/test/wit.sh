#!/bin/sh
# Writes the WIT and the types of a new HTTP handler into `build`, for each version that a world can include.
set -e
root=../../..

project() {
    rm -rf "build/$1"
    mkdir -p "build/$1/wit/deps"
    cp -R "$root/$2" "build/$1/wit/deps"
    cat $root/cli/templates/wit/http/handler.wit $root/cli/templates/wit/http/config.wit $root/cli/templates/wit/http/http.wit |
        sed "s/{{wasi}}/0.2.10/g; s/imports@1.0.0/imports@$1/" > "build/$1/wit/handler.wit"
    jco guest-types "build/$1/wit" --quiet --world-name handler --out-dir "build/$1/types"
}

project 1.0.0 wit/sync
project 0.2.1 wit/previous/0.2.1/sync
# The declarations of WASI are the same in both, and may exist only once.
rm build/0.2.1/types/interfaces/wasi-*
