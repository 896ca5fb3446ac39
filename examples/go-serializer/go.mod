// The generated bindings expect this name.
module wit_component

go 1.25

require go.bytecodealliance.org/pkg v0.2.3

// build.sh copies the module out of the generator's crate, so the two always match.
replace go.bytecodealliance.org/pkg => ./build/runtime
