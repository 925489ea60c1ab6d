//! Turns a page into the steps that its reader takes. A test runs no command and makes no wait that the page does not show.
//!
//! | On the page | What the test does |
//! |---|---|
//! | An `sh` block | Runs it whole in Bash. Every command must succeed. |
//! | An `hqueue` block | Runs it in `hqueue shell`. |
//! | An `output` block | Compares it with what the previous block printed. |
//! | The words "until it prints" and a code span | Waits for that text from the program that was last left running. |
//! | Any other block | Checks that it contains no commands. |
//!
//! Comments repeat for the test what the page tells the reader in prose:
//!
//! | Comment | Meaning |
//! |---|---|
//! | `<!-- file: NAME -->` | Save the next block in the working directory. |
//! | `<!-- goes on -->` | Leave the next block running, as in another terminal. The page must then say what to wait for. |
//! | `<!-- what goes on ends -->` | Stop everything that was left running. |
//! | `<!-- exit N -->` | The next block ends with this exit code. |
//! | `<!-- not run: WHY -->` | Skip the next block. |

use crate::document::Document;

/// One step through a document.
#[derive(Debug)]
pub(crate) struct Step {
    pub(crate) line: usize,
    pub(crate) what: What,
}

#[derive(Debug)]
pub(crate) enum What {
    Script { text: String, code: i32 },
    Shell { text: String, code: i32 },
    Output { lines: Vec<String> },
    GoesOn { text: String },
    WaitFor { text: String },
    File { name: String, text: String },
    AllEnd,
}

/// Everything that is to be run, in order.
pub(crate) fn steps(document: &Document) -> Vec<Step> {
    let lines: Vec<&str> = document.text.lines().collect();
    let mut steps = Vec::new();
    let (mut at, mut mark) = (0, None);
    let mut prose = String::new();
    while at < lines.len() {
        let (line, text) = (at + 1, lines[at].trim());
        let place = format!("{}:{line}", document.name);
        at += 1;
        if text == "<!-- what goes on ends -->" {
            steps.push(Step { line, what: What::AllEnd });
        } else if let Some(comment) = text.strip_prefix("<!--").and_then(|rest| rest.strip_suffix("-->")) {
            mark = Some(comment.trim());
        } else if let Some(info) = text.strip_prefix("```") {
            let length = lines[at..].iter().position(|line| line.trim() == "```").unwrap_or_else(|| panic!("{place}: no end"));
            let block = &lines[at..at + length];
            at += length + 1;
            steps.extend(what(&place, info, mark.take(), block).map(|what| Step { line, what }));
            prose.clear();
        } else {
            mark = None;
            // A sentence can continue on the next line.
            prose.extend([text, " "]);
            if let Some(text) = awaited(&prose) {
                steps.push(Step { line, what: What::WaitFor { text } });
                prose.clear();
            }
        }
    }
    steps
}

/// The text that the prose tells the reader to wait for.
fn awaited(prose: &str) -> Option<String> {
    let (_, rest) = prose.split_once("until it prints `")?;
    rest.split_once('`').map(|(text, _)| text.to_owned())
}

fn what(place: &str, info: &str, mark: Option<&str>, block: &[&str]) -> Option<What> {
    let text = block.join("\n");
    let code = match mark {
        None => 0,
        Some("goes on") => {
            assert_eq!(info, "sh", "{place}: what goes on is a script");
            return Some(What::GoesOn { text });
        }
        Some(mark) => {
            if let Some(name) = mark.strip_prefix("file: ") {
                return Some(What::File { name: name.to_owned(), text });
            }
            if let Some(reason) = mark.strip_prefix("not run:") {
                assert!(reason.trim().len() > 10, "{place}: why is it not run?");
                return None;
            }
            let code = mark.strip_prefix("exit ").unwrap_or_else(|| panic!("{place}: what is {mark:?}?"));
            code.parse().unwrap_or_else(|_| panic!("{place}: {code:?} is no exit code"))
        }
    };
    match info {
        "sh" => Some(What::Script { text, code }),
        "output" => Some(What::Output { lines: text.lines().map(str::to_owned).collect() }),
        "hqueue" => Some(What::Shell { text, code }),
        "" => panic!("{place}: say what it is: sh, output, hqueue, text, ..."),
        _ => {
            let is_command = |line: &&&str| line.starts_with("hqueue ") || line.starts_with("$ ");
            assert_eq!(block.iter().find(is_command), None, "{place}: put commands in an sh block, without a prompt");
            None
        }
    }
}

/// Whether something is printed as the document says. Numbers may differ, and widths of columns; a line `…` stands for any lines.
pub(crate) fn is_as_said(said: &[String], printed: &str) -> bool {
    let said: Vec<String> = said.iter().map(|line| plain(line)).collect();
    let printed: Vec<String> = printed.lines().map(plain).collect();
    fits(&said, &printed)
}

fn fits(said: &[String], printed: &[String]) -> bool {
    match said.split_first() {
        None => printed.is_empty(),
        Some((first, rest)) if first == "…" => (0..=printed.len()).any(|skipped| fits(rest, &printed[skipped..])),
        Some((first, rest)) => printed.split_first().is_some_and(|(line, more)| line == first && fits(rest, more)),
    }
}

/// The line without its numbers and the names that are made by chance.
fn plain(line: &str) -> String {
    let mut text = String::new();
    for word in line.split_whitespace() {
        let word = match word.split_once("broker-") {
            Some((before, behind)) => format!("{before}broker-{}", behind.trim_start_matches(|c: char| c.is_ascii_hexdigit())),
            None => word.to_owned(),
        };
        if !text.is_empty() {
            text.push(' ');
        }
        let mut in_number = false;
        for c in word.chars() {
            match c.is_ascii_digit() {
                true if in_number => {}
                true => text.push('#'),
                false => text.push(c),
            }
            in_number = c.is_ascii_digit();
        }
    }
    text
}

#[test]
fn what_is_printed_may_differ_in_numbers_only() {
    let said = |text: &str| text.lines().map(str::to_owned).collect::<Vec<_>>();
    assert!(is_as_said(&said("3  1700000000000:0"), "12\t1800000000000:17\n"));
    assert!(is_as_said(&said("a\n…\nz"), "a\nb\nc\nz\n") && is_as_said(&said("a\n…"), "a\n"));
    assert!(!is_as_said(&said("a\n…\nz"), "a\nb\n"));
    assert!(!is_as_said(&said("online"), "offline\n") && !is_as_said(&said(""), "more\n"));
    assert!(is_as_said(&said("broker-7d9f2c1e  online"), "broker-aaaaaaaa online"));
}
