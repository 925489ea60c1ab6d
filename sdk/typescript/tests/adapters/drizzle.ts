import { type SQL, sql } from "drizzle-orm";
import type { Transaction } from "hqueue-sdk";

// Only a transaction has `rollback`, so passing the database is a type error.
export function fromDrizzle(tx: { execute(query: SQL): PromiseLike<unknown>; rollback(): never }): Transaction {
  return {
    query(text, values) {
      const parts = text.split(/\$\d+/);
      return tx.execute(sql(Object.assign(parts, { raw: parts }), ...values));
    },
  };
}
