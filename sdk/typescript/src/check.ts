// Checks the arguments that types cannot, or that come from JavaScript.

export function checkNumber(name: string, value: number, min: number, max = Number.MAX_SAFE_INTEGER): number {
  if (typeof value !== "number" || !(value >= min && value <= max)) {
    const range = max === Number.MAX_SAFE_INTEGER ? `a finite number, at least ${min}` : `${min} to ${max}`;
    throw new RangeError(`invalid ${name} ${String(value)}: expected ${range}`);
  }
  return value;
}

export function checkInteger(name: string, value: number, min: number, max?: number): number {
  if (!Number.isInteger(checkNumber(name, value, min, max))) throw new RangeError(`invalid ${name} ${value}: expected an integer`);
  return value;
}

export function checkText(name: string, value: string): string {
  if (typeof value !== "string" || value === "") throw new TypeError(`${name} must be a string that is not empty`);
  return value;
}

export function checkFlag(name: string, value = false): boolean {
  if (typeof value !== "boolean") throw new TypeError(`${name} must be true or false`);
  return value;
}

export function checkData(name: string, value: string | Uint8Array): string | Uint8Array {
  if (typeof value !== "string" && !ArrayBuffer.isView(value)) throw new TypeError(`${name} must be a string or a Uint8Array`);
  return value;
}

export function checkList<T>(name: string, values: readonly T[] = []): readonly T[] {
  if (!Array.isArray(values)) throw new TypeError(`${name} must be an array`);
  return values;
}

export const MAX_PARTITIONS = 32767;

export function checkPartition(partition: number): number {
  return checkInteger("partition", partition, 0, MAX_PARTITIONS - 1);
}
