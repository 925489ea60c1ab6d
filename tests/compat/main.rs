//! The data that releases have stored still opens. See `README.md` in this directory.

mod eighth_release;
mod fifth_release;
mod fourth_release;
mod letters;
mod named_puts;
mod opened;
mod origins;
mod second_release;
mod seventh_release;
mod sixth_release;
mod stored_data;
mod third_release;
mod waiting_record;
