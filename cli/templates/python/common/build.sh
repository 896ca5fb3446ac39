#!/bin/sh
# Builds {{name}}.wasm. Needs Python 3.10 or newer.
set -e
cd "$(dirname "$0")"
[ -d .venv ] || python3 -m venv .venv
.venv/bin/pip install --quiet --disable-pip-version-check --requirement requirements.txt
# The variable tells componentize-py where the packages are.
VIRTUAL_ENV="$PWD/.venv" .venv/bin/componentize-py --wit-path wit --world {{world}} componentize --python-path . app --output {{name}}.wasm
