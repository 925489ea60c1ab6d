// Message headers in a form, as one name=value per line.

export function parseHeaders(lines: string[]): Record<string, string> | undefined {
  const headers = new Map<string, string>();
  for (const line of lines) {
    const [, name, value = ""] = /^([^=]+?)\s*=\s*(.*)$/.exec(line) ?? [];
    if (!name) throw new Error(`Invalid header "${line}": expected name=value.`);
    if (headers.has(name)) throw new Error(`The header "${name}" is given twice.`);
    headers.set(name, value);
  }
  return headers.size ? Object.fromEntries(headers) : undefined;
}

export const headerLines = (headers: Record<string, string> = {}) =>
  Object.entries(headers).map(([name, value]) => `${name}=${value}`);
