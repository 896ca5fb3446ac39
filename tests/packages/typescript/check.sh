#!/bin/sh
# Builds common packages into one handler, and compares a call of each with Node.js.
#
# BELLWETHER is the program. The argument is a new project of `bellwether new http --language typescript`, whose sources are replaced.
# `redis-server` and `redis-cli` are needed too.
set -e
here=$(cd "$(dirname "$0")" && pwd)
export PACKAGES_PAGE="$here/../../../docs/reference/typescript-packages.md"
cd "$1"
rm -f src/app.test.ts
cp -R "$here/src" "$here/check" .
# No addon is compiled, because no component can load one.
xargs npm install --save-exact --ignore-scripts --prefer-offline --no-audit --no-fund --loglevel error <"$here/packages.txt"
npm test
npx rolldown --config check/rolldown.config.js
node --enable-source-maps --test-reporter spec build/check/packages.js
