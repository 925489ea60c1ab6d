// @generated from the public items of `hqueue_postgres` at commit 9ad9738. Frozen: do not edit.

const _: fn() = || { fn is<T: Send + Sync + Clone + PartialEq + Eq>() {} is::<hqueue_postgres::PostgresUrl>(); };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug + PartialEq + Eq + std::error::Error>() {} is::<hqueue_postgres::UrlError>(); };
const _: () = { fn call(a: &hqueue_postgres::PostgresUrl) { let _: Vec<String> = hqueue_postgres::PostgresUrl::addresses(a); } };
const _: fn() = || { fn is<T: Send + Sync + std::fmt::Debug>() {} is::<hqueue_postgres::PostgresCoordinator>(); };
const _: () = { async fn call(a: &hqueue_postgres::Database, b: std::time::Duration) { let _: Result<hqueue_postgres::PostgresCoordinator, hqueue_postgres::Error> = hqueue_postgres::PostgresCoordinator::connect(a, b).await; } };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug>() {} is::<hqueue_postgres::Database>(); };
const _: () = { async fn call(a: hqueue_postgres::PostgresUrl) { let _: Result<hqueue_postgres::Database, hqueue_postgres::Error> = hqueue_postgres::Database::open(a).await; } };
const _: () = { fn call(a: &hqueue_postgres::Database) { let _: &hqueue_postgres::PostgresUrl = hqueue_postgres::Database::url(a); } };
const _: fn() = || { fn is<T: Send + Sync + Clone + std::fmt::Debug + std::error::Error>() {} is::<hqueue_postgres::Error>(); };
const _: fn() = || { fn is<T: Send + Sync + Clone + Copy + std::fmt::Debug + PartialEq + Eq>() {} is::<hqueue_postgres::ErrorKind>(); };
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::Unavailable;
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::Unknown;
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::NoSpace;
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::Missing;
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::Configuration;
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::TransactionPooler;
const _: hqueue_postgres::ErrorKind = hqueue_postgres::ErrorKind::Rejected;
const _: () = { fn call(a: &hqueue_postgres::Error) { let _: hqueue_postgres::ErrorKind = hqueue_postgres::Error::kind(a); } };
const _: () = { fn call(a: &hqueue_postgres::Error) { let _: bool = hqueue_postgres::Error::is_retryable(a); } };
const _: fn() = || { fn is<T: Send + Sync + Clone + Copy + std::fmt::Debug>() {} is::<hqueue_postgres::StoreOptions>(); };
const _: fn(hqueue_postgres::StoreOptions) = |a| { let _: &usize = &a.tail_bytes; };
const _: fn(hqueue_postgres::StoreOptions) = |a| { let _: &usize = &a.waiting_bytes; };
const _: fn(hqueue_postgres::StoreOptions) = |a| { let _: &std::time::Duration = &a.write_timeout; };
const _: fn(hqueue_postgres::StoreOptions) = |a| { let _: &bool = &a.owns_everything; };
const _: fn(hqueue_postgres::StoreOptions) = |a| { let _: &bool = &a.reserves_space; };
const _: fn() = || { fn is<T: Send + Sync + std::fmt::Debug>() {} is::<hqueue_postgres::PostgresStore>(); };
const _: () = { fn call(a: hqueue_postgres::Database, b: hqueue_postgres::StoreOptions, c: std::sync::Arc<dyn hqueue_storage::clock::Clock>, d: std::sync::Arc<dyn hqueue_storage::marks::Marks>) { let _: hqueue_postgres::PostgresStore = hqueue_postgres::PostgresStore::new(a, b, c, d); } };
