// @generated from the public items of `hqueue_postgres` at commit 226a437. Frozen: do not edit.

const _: () = { fn call(a: &hqueue_postgres::PostgresUrl) { let _: &[String] = hqueue_postgres::PostgresUrl::ignored_settings(a); } };
const _: () = { async fn call(a: hqueue_postgres::PostgresUrl) { let _: Result<hqueue_postgres::Database, hqueue_postgres::Error> = hqueue_postgres::Database::open_existing(a).await; } };
