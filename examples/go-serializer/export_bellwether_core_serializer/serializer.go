// Package export_bellwether_core_serializer stores a value as a format byte, a CRC-32 and its CBOR.
// The generated bindings expect the names of the package and of its two functions.
package export_bellwether_core_serializer

import (
	"encoding/binary"
	"hash/crc32"

	types "go.bytecodealliance.org/pkg/wit/types"
)

const (
	// Change it together with the format.
	format     = 1
	headerSize = 1 + crc32.Size
)

// Serialize returns the bytes to store for a value, which is one CBOR item.
func Serialize(value []byte) types.Result[[]byte, string] {
	stored := make([]byte, headerSize, headerSize+len(value))
	stored[0] = format
	binary.BigEndian.PutUint32(stored[1:], crc32.ChecksumIEEE(value))
	return types.Ok[[]byte, string](append(stored, value...))
}

// Deserialize returns the value of the stored bytes, as CBOR.
func Deserialize(stored []byte) types.Result[[]byte, string] {
	if len(stored) < headerSize || stored[0] != format {
		return types.Err[[]byte]("the bytes have another format")
	}
	value := stored[headerSize:]
	if binary.BigEndian.Uint32(stored[1:]) != crc32.ChecksumIEEE(value) {
		return types.Err[[]byte]("the checksum is wrong, so the bytes are damaged")
	}
	return types.Ok[[]byte, string](value)
}
