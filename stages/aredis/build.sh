#!/bin/sh
# Builds the component as the file $1. Needs Python 3.10 or newer, whose packages go into the folder $2.
set -e
here=$(dirname "$0")
[ -d "$2" ] || python3 -m venv "$2"
"$2/bin/python" -m pip install --quiet --disable-pip-version-check --requirement "$here/requirements.txt"
packages=$("$2/bin/python" -c 'import site; print(site.getsitepackages()[0])')
# The build leaves compiled modules beside the source, so it gets a copy.
mkdir -p "$2/source"
cp "$here/identity.py" "$2/source"
"$2/bin/componentize-py" --quiet --wit-path "$here/../../wit" --world identity-stage-with-settings \
    componentize --python-path "$2/source" --python-path "$packages" identity --output "$1"
