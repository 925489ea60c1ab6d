// Writes a program that compiles only if the current package can stand in for the released one: assignments.mjs RELEASED CURRENT OUTPUT
//
// It assigns each exported value to its released type. That covers the types in its signatures, each in the direction in which it is used.
// It also requires each exported type and its properties, because an optional property could disappear without failing an assignment.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import ts from "typescript";
import { rewrite } from "./declarations.mjs";

const [released, current, output] = process.argv.slice(2);

/**
 * Returns the declaration file of each entry point.
 * @type {(root: string) => Map<string, string>}
 */
function entryPoints(root) {
  const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
  const files = new Map();
  for (const [name, conditions] of Object.entries(exports)) {
    const types = conditions.types ?? conditions.default?.types;
    if (types) files.set(name, join(root, types));
  }
  return files;
}

/** @type {(root: string) => ts.Program} */
function load(root) {
  return ts.createProgram([...entryPoints(root).values()], { module: ts.ModuleKind.Preserve, noLib: true, types: [] });
}

/** @type {(file: string) => string} */
function copyOf(file) {
  const isReleased = file.startsWith(`${released}/`);
  return isReleased ? join(output, "released", relative(released, file)) : join(output, "current", relative(current, file));
}

/** @type {(file: string) => string} */
function specifier(file) {
  return JSON.stringify(copyOf(file).replace(/\.d\.ts$/, ""));
}

/** @type {(program: ts.Program, root: string) => void} */
function copyDeclarations(program, root) {
  for (const file of program.getSourceFiles().filter(({ fileName }) => fileName.startsWith(`${root}/`))) {
    const copy = copyOf(file.fileName);
    mkdirSync(dirname(copy), { recursive: true });
    writeFileSync(copy, rewrite(file, root === current));
  }
}

/**
 * Programs get their instances of a class from the package, so a class may gain members even if it is also a parameter.
 * The released declarations therefore refer to the current class, and keep their own under another name. Returns the type of that one.
 * @type {(name: string, declaration: ts.Declaration, currentEntry: string) => string}
 */
function setClassAside(name, declaration, currentEntry) {
  const file = declaration.getSourceFile().fileName;
  const text = readFileSync(copyOf(file), "utf8").replace(new RegExp(`\\bclass ${name}\\b`), `class Released${name}`);
  writeFileSync(copyOf(file), `${text}\nimport { ${name} } from ${specifier(currentEntry)};\nexport { ${name} };`);
  return `typeof import(${specifier(file)}).Released${name}`;
}

/** @type {(symbol: ts.Symbol, checker: ts.TypeChecker, currentEntry: string) => string} */
function assignment(symbol, checker, currentEntry) {
  const { name } = symbol;
  const target = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
  const [declaration] = target.declarations ?? [];
  if (target.flags & ts.SymbolFlags.Value) {
    const type = ts.isClassDeclaration(declaration) ? setClassAside(name, declaration, currentEntry) : `typeof released.${name}`;
    return `export const ${name}: ${type} = current.${name};`;
  }
  const parameters = ts.getEffectiveTypeParameterDeclarations(/** @type {ts.TypeAliasDeclaration} */ (declaration));
  const type = parameters.length > 0 ? `${name}<${parameters.map(() => "any").join(", ")}>` : name;
  return `export const ${name} = (removed: Exclude<keyof released.${type}, keyof current.${type}>): never => removed;`;
}

const program = load(released);
const checker = program.getTypeChecker();
copyDeclarations(program, released);
copyDeclarations(load(current), current);

for (const [name, entry] of entryPoints(released)) {
  const currentEntry = entryPoints(current).get(name);
  if (!currentEntry) throw new Error(`the entry point ${name} is gone`);
  const module = checker.getSymbolAtLocation(/** @type {ts.SourceFile} */ (program.getSourceFile(entry)));
  const lines = [
    `import * as released from ${specifier(entry)};`,
    `import * as current from ${specifier(currentEntry)};`,
    ...checker.getExportsOfModule(/** @type {ts.Symbol} */ (module)).map((symbol) => assignment(symbol, checker, currentEntry)),
  ];
  writeFileSync(join(output, `${name.replace(".", "hqueue-sdk").replaceAll("/", "-")}.ts`), lines.join("\n"));
}
