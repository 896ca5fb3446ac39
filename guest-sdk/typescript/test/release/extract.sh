#!/bin/sh
# Writes the SDK of the last release into `build/release`. It needs the Git history. `RELEASE` can name another commit.
set -e
rm -rf build/release
mkdir -p build/release/node_modules
release=${RELEASE:-5d042e56}
if git cat-file -e "$release"; then
  git -C .. archive --output "$PWD/build/release/sdk.tar" "$release" package.json src
  tar -xf build/release/sdk.tar -C build/release
else
  # The other tests still need a bundle. Without the archive, the comparisons are skipped.
  cp -R ../package.json ../src build/release
fi
# Each SDK changes how `instanceof Tagged` works, so the two cannot share that class.
cp -RL ../node_modules/cborg build/release/node_modules
