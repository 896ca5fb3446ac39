#!/bin/sh
# Builds {{name}}.wasm. Needs Python 3.10 or newer.
set -e
cd "$(dirname "$0")"
[ -x .venv/bin/pip ] || python3 -m venv .venv
# pip takes seconds, so it runs only after a change of the requirements or of vendor/.
# It always runs if a requirement is another path, an address or an option: those can change unseen.
wanted=$(find requirements*.txt vendor -type f ! -name '*.pyc' -exec cksum {} + 2>/dev/null | sort)
if [ "$wanted" != "$(cat .venv/installed 2>/dev/null)" ] || grep -v '^\./vendor/' requirements.txt | grep -Eq '^ *[-.]|^[^#]*/'; then
    rm -f .venv/installed
    .venv/bin/pip install --quiet --disable-pip-version-check --requirement requirements.txt
    echo "$wanted" >.venv/installed
fi
# The component gets the modules, and the folders and files after --data.
exec .venv/bin/python -I -m bellwether_guest.build --world {{world}} --output {{name}}.wasm --data static/ templates/
