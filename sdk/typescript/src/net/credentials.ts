// The token and the TLS context. Their files are read again for each new connection.

import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { createSecureContext, type SecureContext } from "node:tls";
import { describe } from "../errors";

/** The files for TLS. They are read again for each new connection. */
export interface TlsOptions {
  /** A PEM file of the authorities to trust. By default `HQUEUE_TLS_CA`, or else Node's own. */
  caFile?: string | undefined;
  /** A PEM file with a client certificate. By default `HQUEUE_TLS_CERT`. */
  certFile?: string | undefined;
  /** The key of that certificate. By default `HQUEUE_TLS_KEY`. */
  keyFile?: string | undefined;
}

export interface CredentialOptions {
  /** By default TLS is on if `HQUEUE_TLS`, `HQUEUE_TLS_CA` or `HQUEUE_TLS_CERT` is set. */
  tls?: boolean | TlsOptions | undefined;
  /** By default `HQUEUE_TOKEN`. It requires TLS. An empty string means no token. */
  token?: string | undefined;
  /** A file that holds the token, and may be replaced while the client runs. By default `HQUEUE_TOKEN_FILE`. */
  tokenFile?: string | undefined;
}

type Pems = { ca?: string; cert?: string; key?: string };

/** The files and their last good contents, as plain data that can be sent to another thread. */
export interface Secrets {
  tls: { files: Pems; contents: Pems } | undefined;
  tokenFile: string | undefined;
  token: string | undefined;
}

/** Paths become absolute, since a server may change its directory later. */
export function loadSecrets(options: CredentialOptions, environment: NodeJS.ProcessEnv): Secrets {
  if (options.token !== undefined && options.tokenFile !== undefined) throw new TypeError("token and tokenFile cannot be combined");
  const files = tlsFiles(options.tls, environment);
  const file = options.token === undefined ? options.tokenFile || environment.HQUEUE_TOKEN_FILE : undefined;
  const given = options.token ?? environment.HQUEUE_TOKEN;
  const token = file ? readToken(file) : given ? checkToken(given) : undefined;
  if (token !== undefined && !files)
    throw new TypeError("a token is never sent in plaintext: set tls or HQUEUE_TLS_CA, or remove the token");
  return { tls: files && { files, contents: readPems(files) }, tokenFile: file ? resolve(file) : undefined, token };
}

function tlsFiles(tls: CredentialOptions["tls"], environment: NodeJS.ProcessEnv): Pems | undefined {
  if (tls === false) return undefined;
  const given = typeof tls === "object" ? tls : {};
  // An option of Node's, such as `ca`, would otherwise be ignored without a word.
  const unknown = Object.keys(given).find((name) => !["caFile", "certFile", "keyFile"].includes(name));
  if (unknown) throw new TypeError(`unknown TLS option ${unknown}: expected caFile, certFile or keyFile`);
  const hasIdentity = Boolean(given.certFile || given.keyFile);
  const ca = given.caFile || environment.HQUEUE_TLS_CA;
  const cert = hasIdentity ? given.certFile : environment.HQUEUE_TLS_CERT;
  const key = hasIdentity ? given.keyFile : environment.HQUEUE_TLS_KEY;
  if (!cert !== !key) throw new TypeError("a client certificate and its key must be given together");
  if (!tls && !ca && !cert && /^(|0|n|no|f|false|off)$/i.test(environment.HQUEUE_TLS ?? "")) return undefined;
  return { ...(ca && { ca: resolve(ca) }), ...(cert && key && { cert: resolve(cert), key: resolve(key) }) };
}

function checkToken(text: string): string {
  if (!/^[!-~]{1,4095}$/.test(text.trim())) throw new TypeError("invalid token: expected one token and nothing else");
  return text.trim();
}

function readToken(file: string): string {
  let text: string;
  try {
    text = readFileSync(file, "utf8");
  } catch (error) {
    // This leaves out the file's name, which may be the token itself by mistake.
    // eslint-disable-next-line preserve-caught-error -- The cause has that name too.
    throw new TypeError(`cannot read the token file (tokenFile or HQUEUE_TOKEN_FILE): ${(error as NodeJS.ErrnoException).code}`);
  }
  return checkToken(text);
}

function readPems(files: Pems): Pems {
  try {
    const contents: Pems = Object.fromEntries(Object.entries(files).map(([name, file]) => [name, readFileSync(file, "utf8")]));
    // Node ignores authorities that it cannot parse, and an empty certificate.
    for (const pem of [contents.ca, contents.cert]) {
      if (pem === undefined) continue;
      new X509Certificate(pem);
      if (pem.lastIndexOf("-----BEGIN") > pem.lastIndexOf("-----END")) throw new Error("the last certificate is incomplete");
    }
    if (contents.key === "") throw new Error("the key is empty");
    createSecureContext(contents);
    return contents;
  } catch (error) {
    throw new TypeError(`cannot use the TLS files ${Object.values(files).join(", ")}: ${describe(error)}`, { cause: error });
  }
}

/** Returns undefined if a file is missing, half written, or a pipe, which can be read only once. */
function reread<T>(files: string[], read: () => T): T | undefined {
  try {
    return files.every((file) => statSync(file).isFile()) ? read() : undefined;
  } catch {
    return undefined;
  }
}

export class Credentials {
  /** The last token that a broker accepted. Only a broker can tell that a newer one is half written. */
  acceptedToken: string | undefined;
  readonly secrets: Secrets;

  constructor(secrets: Secrets) {
    this.secrets = secrets;
    this.acceptedToken = secrets.token;
  }

  token(): string | undefined {
    const file = this.secrets.tokenFile;
    if (file) this.secrets.token = reread([file], () => readToken(file)) ?? this.secrets.token;
    return this.secrets.token;
  }

  context(): SecureContext | undefined {
    const tls = this.secrets.tls;
    if (!tls) return undefined;
    tls.contents = reread(Object.values(tls.files), () => readPems(tls.files)) ?? tls.contents;
    return createSecureContext(tls.contents);
  }
}
