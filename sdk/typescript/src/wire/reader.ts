// Decodes a struct in Thrift's binary protocol. It needs no schema, so fields that a newer broker adds are harmless.

import { BOOL, BYTE, DOUBLE, I16, I32, I64, LIST, MAP, SET, STOP, STRING, STRUCT } from "./types";

/** A map is a list of its keys and values in turn. An i64 is a bigint only if a number would round it. */
type Value = number | bigint | Span | Struct | Value[];

/** Where a string is in the source. A Buffer costs several times as much to create, and most strings are read as text or not at all. */
class Span {
  readonly start: number;
  readonly end: number;

  constructor(start: number, end: number) {
    this.start = start;
    this.end = end;
  }
}

/** Each method reads one field. A field that is missing or has another type counts as absent. */
export class Struct {
  readonly #values: Value[];
  readonly #source: Buffer;
  readonly #start: number;
  readonly #end: number;

  constructor(values: Value[], source: Buffer, start: number, end: number) {
    this.#values = values;
    this.#source = source;
    this.#start = start;
    this.#end = end;
  }

  encoded(): Buffer {
    return this.#source.subarray(this.#start, this.#end);
  }

  has(id: number): boolean {
    return this.#values[id] !== undefined;
  }

  number(id: number): number | undefined {
    const value = this.#values[id];
    if (typeof value === "number") return value;
    return typeof value === "bigint" ? Number(value) : undefined;
  }

  /** Reads an i64 without rounding it. */
  bigint(id: number): bigint | undefined {
    const value = this.#values[id];
    if (typeof value === "bigint") return value;
    return typeof value === "number" ? BigInt(value) : undefined;
  }

  bool(id: number): boolean {
    return Boolean(this.number(id));
  }

  bytes(id: number): Buffer | undefined {
    return this.#bytesOf(this.#values[id]);
  }

  text(id: number): string | undefined {
    return this.#textOf(this.#values[id]);
  }

  struct(id: number): Struct | undefined {
    const value = this.#values[id];
    return value instanceof Struct ? value : undefined;
  }

  structs(id: number): Struct[] {
    return this.#list(id).filter((value) => value instanceof Struct);
  }

  numbers(id: number): number[] {
    const numbers = this.#list(id).filter((value) => typeof value === "number" || typeof value === "bigint");
    return numbers.map(Number);
  }

  /** Reads a list, or the keys and values of a map in turn. */
  texts(id: number): string[] {
    return this.#list(id).map((value) => this.#textOf(value) ?? "");
  }

  bytesMap(id: number): Map<string, Buffer> {
    const list = this.#list(id);
    const map = new Map<string, Buffer>();
    for (let index = 0; index < list.length; index += 2) {
      const value = this.#bytesOf(list[index + 1]);
      if (value) map.set(this.#textOf(list[index]) ?? "", value);
    }
    return map;
  }

  #bytesOf(value: Value | undefined): Buffer | undefined {
    return value instanceof Span ? this.#source.subarray(value.start, value.end) : undefined;
  }

  #textOf(value: Value | undefined): string | undefined {
    return value instanceof Span ? this.#source.toString(undefined, value.start, value.end) : undefined;
  }

  #list(id: number): Value[] {
    const value = this.#values[id];
    return Array.isArray(value) ? value : [];
  }
}

/** Throws RangeError if the bytes are not a struct. The result shares their memory. */
export function decode(bytes: Buffer, offset = 0): Struct {
  return new Reader(bytes, offset).struct();
}

/** The structs that come in bulk have lower field ids. An array that has to grow takes twice the memory. */
const USUAL_FIELDS = 9;

class Reader {
  readonly #bytes: Buffer;
  #offset: number;

  constructor(bytes: Buffer, offset: number) {
    this.#bytes = bytes;
    this.#offset = offset;
  }

  struct(): Struct {
    const start = this.#offset;
    const values = new Array<Value>(USUAL_FIELDS);
    for (let type = this.#byte(); type !== STOP; type = this.#byte()) {
      const id = this.#bytes.readUInt16BE(this.#advance(2));
      values[id] = this.#value(type);
    }
    return new Struct(values, this.#bytes, start, this.#offset);
  }

  #value(type: number): Value {
    const bytes = this.#bytes;
    switch (type) {
      case BOOL:
      case BYTE:
        return this.#byte();
      case I16:
        return bytes.readInt16BE(this.#advance(2));
      case I32:
        return bytes.readInt32BE(this.#advance(4));
      case I64:
        return this.#i64();
      case DOUBLE:
        return bytes.readDoubleBE(this.#advance(8));
      case STRING:
        return new Span(this.#advance(this.#size()), this.#offset);
      case STRUCT:
        return this.struct();
      case LIST:
      case SET:
        return this.#elements([this.#byte()]);
      case MAP:
        return this.#elements([this.#byte(), this.#byte()]);
      default:
        throw new RangeError(`unknown Thrift type ${type}`);
    }
  }

  #elements(types: number[]): Value[] {
    const values: Value[] = [];
    for (let left = this.#size(); left > 0; left -= 1) {
      for (const type of types) values.push(this.#value(type));
    }
    return values;
  }

  #i64(): number | bigint {
    const start = this.#advance(4);
    const value = this.#bytes.readInt32BE(start) * 2 ** 32 + this.#size();
    return Number.isSafeInteger(value) ? value : this.#bytes.readBigInt64BE(start);
  }

  #byte(): number {
    return this.#bytes.readUInt8(this.#advance(1));
  }

  #size(): number {
    return this.#bytes.readUInt32BE(this.#advance(4));
  }

  /** Returns the offset before the step. */
  #advance(size: number): number {
    const start = this.#offset;
    this.#offset += size;
    if (this.#offset > this.#bytes.length) throw new RangeError("the frame ends inside a value");
    return start;
  }
}
