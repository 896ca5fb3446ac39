#!/bin/sh
# Writes the SDK of the last release into `build/release`. It needs the Git history. `RELEASE` can name another commit.
set -e
rm -rf build/release
mkdir -p build/release/node_modules
git -C .. archive --output "$PWD/build/release/sdk.tar" "${RELEASE:-5f191d24}" package.json src
tar -xf build/release/sdk.tar -C build/release
# Each SDK changes how `instanceof Tagged` works, so the two cannot share that class.
cp -RL ../node_modules/cborg build/release/node_modules
