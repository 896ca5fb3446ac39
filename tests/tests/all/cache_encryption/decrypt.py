"""Prints the payload of an encrypted entry. It follows docs/formats.md, and uses libsodium.

Arguments: the key in hexadecimal, the store's key of the entry, and a file with the entry.
"""

import hashlib
import struct
import sys
import zlib
from pathlib import Path

from nacl.bindings import crypto_aead_xchacha20poly1305_ietf_decrypt as decrypt

key, name = bytes.fromhex(sys.argv[1]), sys.argv[2].encode()
entry = Path(sys.argv[3]).read_bytes()
tags, key_id, digests = struct.unpack_from("<H8sB", entry, 50)
assert entry[:5] == b"\x8bbwe\x05"
assert key_id == hashlib.sha256(b"bellwether key id" + key).digest()[:8]

start = 61 + tags + digests
header = entry[:22] + entry[38:46] + entry[50:start]
associated = struct.pack("<Q", len(name)) + name + header
payload = decrypt(entry[start + 24 :], associated, entry[start : start + 24], key)
sys.stdout.buffer.write(zlib.decompress(payload) if entry[5] & 1 else payload)
