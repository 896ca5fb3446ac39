// The names of cache entries. Different entries need different names, so a name begins with the length of the key. Put your own rule in its place.

export function generate(_cache: string, key: string, content: Uint8Array | undefined): string {
  const hex = Array.from(content ?? [], (byte) => byte.toString(16).padStart(2, "0"));
  return `${key.length}:${key}${hex.join("")}`;
}
