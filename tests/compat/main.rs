//! Compatibility with releases: their programs still compile and their data still opens. See `README.md` in this directory.

mod api;
mod api_226a437;
mod api_39afb96;
mod api_9ad9738;
mod api_c9cccdb;
mod api_e569285;
mod api_e6430ea;
mod fifth_release;
mod fourth_release;
mod named_puts;
mod opened;
mod second_release;
mod seventh_release;
mod sixth_release;
mod stored_data;
mod third_release;
mod waiting_record;
