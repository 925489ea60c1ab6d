// @generated from the public items of `hqueue_hbase` at commit 9ad9738. Frozen: do not edit.

const _: () = { async fn call(a: hqueue_hbase::store::HBaseOptions, b: std::sync::Arc<dyn hqueue_storage::clock::Clock>, c: std::sync::Arc<dyn hqueue_storage::marks::Marks>) { let _: Result<hqueue_hbase::store::HBaseStore, hqueue_storage::store::StoreError> = hqueue_hbase::store::HBaseStore::open_with_own_tables(a, b, c).await; } };
