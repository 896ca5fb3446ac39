#!/bin/sh
# Builds checksummed.wasm. Needs go, cargo, npm and bellwether. The other tools are installed into `build`.
set -eu
cd "$(dirname "$0")"

wit_bindgen=0.61.1
jco=1.43.0

if [ ! -d build/runtime ]; then
    cargo install wit-bindgen-cli --version "$wit_bindgen" --locked --debug --no-default-features --features go --root build
    # The bindings import the Go module go.bytecodealliance.org/pkg. The generator's crate contains it.
    set -- "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"wit-bindgen-go-$wit_bindgen"/src/pkg
    cp -R "$1" build/runtime
fi
[ -d build/node_modules ] || npm install --silent --no-save --no-audit --no-fund --prefix build "@bytecodealliance/jco@$jco"

# jco embed ignores --world-name, so `wit` is a package with one world.
bellwether wit --force build/wit
mkdir -p wit/deps/bellwether-core
# Files of an earlier version of bellwether must not stay.
rm -f wit/deps/bellwether-core/*.wit
cp build/wit/*.wit wit/deps/bellwether-core
cp build/wit/deps/*.wit wit/deps
# The generator also writes a go.mod, which must not replace ours. A serializer needs only the file with the exports.
build/bin/wit-bindgen go wit --out-dir build/bindings
cp build/bindings/wit_exports.go .

# faketime: a stage's clock stands at zero, and Go's runtime does not start with that.
# -checklinkname=0: the module above calls a private function of Go's runtime.
GOOS=wasip1 GOARCH=wasm go build -tags faketime -buildmode=c-shared -buildvcs=false -trimpath \
    -ldflags='-s -checklinkname=0' -o build/core.wasm
build/node_modules/.bin/jco embed build/core.wasm --wit wit -o build/typed.wasm
build/node_modules/.bin/jco new build/typed.wasm --wasi-reactor -o checksummed.wasm
