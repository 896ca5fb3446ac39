import { Tagged } from "cborg";

import { InvalidError } from "./errors";

export const UUID_TAG = 37;

const TEXT = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;

/** A UUID in the form that Python and Rust read as their own. */
export class Uuid extends Tagged {
  declare value: Uint8Array;

  /** Takes each form in which an SDK stores a UUID: its text, its 16 bytes, or a `Uuid`. */
  constructor(given: string | Uint8Array | Uuid) {
    super(UUID_TAG, bytesOf(given instanceof Uuid ? given.value : given));
  }

  override toString(): string {
    const hex = Array.from(this.value, (byte) => byte.toString(16).padStart(2, "0")).join("");
    return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  }

  toJSON(): string {
    return this.toString();
  }
}

function bytesOf(given: string | Uint8Array): Uint8Array {
  if (typeof given === "string" && TEXT.test(given)) return Uint8Array.from(given.match(/\w\w/g) ?? [], (pair) => parseInt(pair, 16));
  if (ArrayBuffer.isView(given) && given.length === 16 && given.byteLength === 16) return Uint8Array.from(given);
  throw new InvalidError(`invalid: the value is no UUID: give 16 bytes, or a text such as "123e4567-e89b-12d3-a456-426614174000"`);
}
