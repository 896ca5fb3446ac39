#!/bin/sh
# Builds {{name}}.wasm. Needs Python 3.10 or newer.
set -e
cd "$(dirname "$0")"
is_recent() { "$1" -c 'import sys; sys.exit(sys.version_info < (3, 10))' 2>/dev/null; }
# An environment belongs to the Python that made it. After an upgrade of that Python, it no longer finds its packages.
if ! { is_recent .venv/bin/python && .venv/bin/python -c 'import pip' 2>/dev/null; }; then
    # On macOS, `python3` can be Apple's 3.9 although a newer one is installed.
    for python in python3 python3.15 python3.14 python3.13 python3.12 python3.11 python3.10 ''; do
        if is_recent "$python"; then break; fi
    done
    if [ -z "$python" ]; then
        echo "the build needs Python 3.10 or newer, and has found $(python3 -V 2>/dev/null || echo none): install one, and add it to PATH" >&2
        exit 1
    fi
    # One that only lacks pip keeps the packages that its owner has installed.
    is_recent .venv/bin/python || rm -rf .venv
    rm -f .venv/installed
    "$python" -m venv .venv
fi
# pip takes seconds, so it runs only after a change of the requirements or of vendor/.
# It always runs if a requirement is another path, an address or an option: those can change unseen.
wanted=$(find requirements*.txt vendor -type f ! -name '*.pyc' -exec cksum {} + 2>/dev/null | sort)
if [ "$wanted" != "$(cat .venv/installed 2>/dev/null)" ] || grep -v '^\./vendor/' requirements.txt | grep -Eq '^ *[-.]|^[^#]*/'; then
    rm -f .venv/installed
    pip=.venv/bin/pip
    # After a move or a copy of the project, that script belongs to the former folder.
    if [ ! -x $pip ] || [ -n "$(grep -LFs "$(pwd -P)/.venv" .venv/bin/activate)" ]; then pip='.venv/bin/python -m pip'; fi
    $pip install --quiet --disable-pip-version-check --requirement requirements.txt
    echo "$wanted" >.venv/installed
fi
# The component gets the modules, and the folders and files after --data. It imports wasi:http only if it sends requests.
# --warm-up, with paths to request or with MODULE:FUNCTION, runs that code during the build. New instances are faster then.
exec .venv/bin/python -I -m bellwether_guest.build --world {{world}} --output {{name}}.wasm --http-on-demand --http-for-packages --data static/ templates/ "$@"
