//! Compatibility with releases: their programs still compile and their data still opens. See `README.md` in this directory.

mod api;
mod stored_data;
