//! The name of a table.

use bytes::Bytes;

use crate::generated::TTableName;

/// The name of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableName {
    pub namespace: String,
    pub name: String,
}

impl TableName {
    #[must_use]
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.to_owned(), name: name.to_owned() }
    }

    /// As calls for rows name it.
    #[must_use]
    pub fn for_rows(&self) -> Bytes {
        crate::schema::table_name(&self.namespace, &self.name)
    }

    pub(super) fn for_tables(&self) -> TTableName {
        TTableName { ns: Some(self.namespace.clone().into_bytes()), qualifier: self.name.clone().into_bytes() }
    }
}

impl std::fmt::Display for TableName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.namespace, self.name)
    }
}
