//! The shell's syntax: errors point into the line, and any value that `scan` prints can be typed back in double quotes.
#![no_main]
#![allow(dead_code)]

#[path = "../../cli/src/shell/error.rs"]
mod error;
#[path = "../../json/src/text.rs"]
mod escape;
#[path = "../../cli/src/shell/line.rs"]
mod line;
#[path = "../../cli/src/shell/quotes.rs"]
mod quotes;
#[path = "../../cli/src/shell/scanner.rs"]
mod scanner;
#[path = "../../cli/src/typography/characters.rs"]
mod typography;

use crate::line::Words;

const SEEDS: [&str; 3] = [
    "create 'q1', 32, 86400, {'a' => '4', b => 5} # comment",
    r#"put q1 --topic=t "a\n\xff\u{200b}" -- -1"#,
    "put ‘q1’, “队列”,\u{a0}–x",
];

libfuzzer_sys::fuzz_target!(init: hqueue_fuzz::seed("shell", SEEDS), |bytes: &[u8]| check(bytes));

fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Err(error) = line::parse(&text) {
        assert!(text.get(error.at.clone()).is_some(), "{error:?}");
        assert!(error.show(&text).contains('^'));
    }
    // `scan` does not escape quotes.
    if !text.contains(quotes::is_quote) {
        let parsed = line::parse(&format!("put \"{}\"", escape::escaped(bytes))).unwrap().unwrap();
        assert!(matches!(&parsed.words, Words::Plain(words) if words.len() == 1 && words[0].bytes == bytes), "{parsed:?}");
    }
}
