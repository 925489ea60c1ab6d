// Encodes a struct in Thrift's binary protocol.

import { BOOL, I16, I32, I64, LIST, MAP, STOP, STRING, STRUCT } from "./types";

type Data = string | Uint8Array;

/** Most calls fit, and a buffer of this size comes from Node's pool. */
const INITIAL_BYTES = 256;
/** Up to about this length, a loop is cheaper than a call of Node's encoder. */
const SHORT_TEXT = 40;

/** Each method adds one field, and leaves it out if the value is undefined. */
export class Writer {
  #buffer = Buffer.allocUnsafe(INITIAL_BYTES);
  #length = 0;

  bool(id: number, value: boolean | undefined): this {
    if (value !== undefined) this.#field(BOOL, id).#byte(value ? 1 : 0);
    return this;
  }

  i16(id: number, value: number | undefined): this {
    if (value !== undefined) this.#field(I16, id).#i16(value);
    return this;
  }

  i32(id: number, value: number | undefined): this {
    if (value !== undefined) this.#field(I32, id).#i32(value);
    return this;
  }

  i64(id: number, value: number | undefined): this {
    if (value === undefined) return this;
    this.#field(I64, id).#i32(Math.floor(value / 2 ** 32));
    this.#i32(value | 0);
    return this;
  }

  /** Adds an i64 that a number might round. */
  bigint(id: number, value: bigint | undefined): this {
    if (value === undefined) return this;
    this.#field(I64, id);
    this.#length = this.#reserve(8).writeBigInt64BE(value, this.#length);
    return this;
  }

  data(id: number, value: Data | undefined): this {
    if (value !== undefined) this.#field(STRING, id).#data(value);
    return this;
  }

  /** Adds a struct that `finish` has encoded. */
  struct(id: number, encoded: Uint8Array | undefined): this {
    if (encoded !== undefined) this.#field(STRUCT, id).raw(encoded);
    return this;
  }

  structs(id: number, encoded: readonly Uint8Array[]): this {
    this.#list(id, STRUCT, encoded.length);
    this.#reserve(encoded.reduce((sum, each) => sum + each.length, 0));
    for (const each of encoded) this.raw(each);
    return this;
  }

  /** Like `structs`, but `write` adds the fields of each item, which saves a buffer for each. */
  each<T>(id: number, items: readonly T[], write: (writer: Writer, item: T) => unknown): this {
    this.#list(id, STRUCT, items.length);
    for (const item of items) {
      write(this, item);
      this.#byte(STOP);
    }
    return this;
  }

  dataList(id: number, values: readonly Data[]): this {
    this.#list(id, STRING, values.length);
    for (const value of values) this.#data(value);
    return this;
  }

  i16List(id: number, values: readonly number[]): this {
    this.#list(id, I16, values.length);
    for (const value of values) this.#i16(value);
    return this;
  }

  dataMap(id: number, entries: readonly (readonly [string, Data])[] | undefined): this {
    if (entries === undefined) return this;
    this.#field(MAP, id).#byte(STRING);
    this.#byte(STRING);
    this.#i32(entries.length);
    for (const [name, value] of entries) {
      this.#data(name);
      this.#data(value);
    }
    return this;
  }

  /** Adds bytes as they are, such as the result of `fields`. */
  raw(bytes: Uint8Array): this {
    this.#reserve(bytes.length).set(bytes, this.#length);
    this.#length += bytes.length;
    return this;
  }

  /** Adds a value after its length, without a field's header. */
  sized(value: Data): this {
    this.#data(value);
    return this;
  }

  /** The fields so far, without the end of the struct. */
  fields(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  finish(): Buffer {
    this.#byte(STOP);
    return this.fields();
  }

  #field(type: number, id: number): this {
    this.#byte(type);
    this.#i16(id);
    return this;
  }

  #list(id: number, type: number, count: number): void {
    this.#field(LIST, id).#byte(type);
    this.#i32(count);
  }

  #byte(value: number): void {
    this.#length = this.#reserve(1).writeUInt8(value, this.#length);
  }

  #i16(value: number): void {
    this.#length = this.#reserve(2).writeInt16BE(value, this.#length);
  }

  #i32(value: number): void {
    this.#length = this.#reserve(4).writeInt32BE(value, this.#length);
  }

  #data(value: Data): void {
    if (typeof value === "string" && value.length <= SHORT_TEXT && this.#ascii(value)) return;
    const size = Buffer.byteLength(value);
    this.#i32(size);
    if (typeof value === "string") this.#length += this.#reserve(size).write(value, this.#length, size);
    else this.raw(new Uint8Array(value.buffer, value.byteOffset, size));
  }

  /** Adds the text with its length, and returns true, if it is all ASCII. */
  #ascii(text: string): boolean {
    const buffer = this.#reserve(4 + text.length);
    const start = this.#length + 4;
    for (let index = 0; index < text.length; index += 1) {
      const code = text.charCodeAt(index);
      if (code > 0x7f) return false;
      buffer[start + index] = code;
    }
    this.#i32(text.length);
    this.#length += text.length;
    return true;
  }

  #reserve(size: number): Buffer {
    if (this.#length + size > this.#buffer.length) {
      // The spare bytes keep the small fields after a large value from doubling the buffer.
      const larger = Buffer.allocUnsafe(Math.max(2 * this.#buffer.length, this.#length + size + INITIAL_BYTES));
      this.#buffer.copy(larger, 0, 0, this.#length);
      this.#buffer = larger;
    }
    return this.#buffer;
  }
}
