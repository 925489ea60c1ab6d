// @generated from the public items of `hqueue_postgres` at commit c9cccdb. Frozen: do not edit.

const _: () = { fn call(a: &str) { let _: Result<hqueue_postgres::PostgresUrl, hqueue_postgres::UrlError> = hqueue_postgres::PostgresUrl::of_outbox(a); } };
const _: () = { fn call(a: &hqueue_postgres::PostgresStore, b: std::path::PathBuf) { let _: () = hqueue_postgres::PostgresStore::remember_ids_in(a, b); } };
