//! The files of a data directory: where they are, which of them should exist, and how to find the blocks in a segment.

pub(super) mod ending;
pub(super) mod folder;
pub(super) mod manifest;
pub(super) mod migration;
pub(super) mod scan;
pub(super) mod segment;
pub(super) mod segments;
pub(super) mod table_kind;
