//! The history against a table in memory.
