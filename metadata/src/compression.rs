//! The compression setting of a queue.

use std::str::FromStr;

use hqueue_protocol::text::is_keyword;

/// How a broker compresses a queue's messages on its disk. Producers and consumers see no difference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compression {
    /// Messages are stored as they are.
    #[default]
    None,
    /// Blocks of messages are compressed with Zstandard.
    Zstd,
}

impl Compression {
    /// The name on the command line and in the APIs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Zstd => "zstd",
        }
    }
}

impl FromStr for Compression {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let known = [Self::None, Self::Zstd].into_iter().find(|known| is_keyword(text, known.name()));
        known.ok_or_else(|| format!("compression is {text:?}: it must be none or zstd"))
    }
}
