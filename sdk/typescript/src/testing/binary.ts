// Finds the broker's binary. The project's package comes before the PATH, so that tests run the version that the project has locked.

import { accessSync, constants, statSync } from "node:fs";
import { createRequire } from "node:module";
import { delimiter, resolve, sep } from "node:path";

const PACKAGE = "hqueue-server";
const ADVICE = "Install it as described in docs/install.md in the HQueue repository, or set HQUEUE_BIN to its path.";

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile();
  } catch {
    return false;
  }
}

/** Returns the binary of the package that the file `importer` would load, if there is such a package. */
function fromPackage(importer: string): string | undefined {
  const load = createRequire(resolve(importer));
  try {
    load.resolve(PACKAGE);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "MODULE_NOT_FOUND") return undefined;
    throw error;
  }
  return (load(PACKAGE) as { binaryPath(): string }).binaryPath();
}

/** Looks up a command as a shell does. */
function fromCommand(command: string): string | undefined {
  const directories = command.includes(sep) ? ["."] : (process.env.PATH?.split(delimiter) ?? []);
  return directories.map((directory) => resolve(directory, command)).find(isExecutable);
}

/** Looks from the working directory, and then from the main script, which an editor may start in another directory. */
function fromProject(): string | undefined {
  const script = process.argv[1];
  return fromPackage("package.json") ?? (script ? fromPackage(script) : undefined);
}

export function findBinary(explicit?: string): string {
  const chosen = explicit || process.env.HQUEUE_BIN;
  const binary = chosen ? fromCommand(chosen) : (fromProject() ?? fromCommand("hqueue"));
  if (binary !== undefined) return binary;
  const problem = chosen ? `${chosen} is not an executable file` : `this project does not have ${PACKAGE}, and hqueue is not on the PATH`;
  throw new Error(`cannot find the broker: ${problem}. ${ADVICE}`);
}
