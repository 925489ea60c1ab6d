import type { Transaction } from "hqueue-sdk";
import type { Knex } from "knex";

export function fromKnex(trx: Knex.Transaction): Transaction {
  return { query: (text, values) => trx.raw(text.replaceAll(/\$\d+/g, "?"), values) };
}
