//! Compatibility with releases: their programs still compile and their data still opens. See `README.md` in this directory.

mod api;
mod api_39afb96;
mod second_release;
mod stored_data;
