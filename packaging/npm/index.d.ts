/** Returns the absolute path of the `hqueue` binary. Throws if the package for this platform is missing or has another version. */
export function binaryPath(): string;
