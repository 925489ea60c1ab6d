//! Generates the tables of `docs/errors.md` from the comments in the IDL.

use hqueue_tests::generated::check_table;

use crate::document::Document;

const PAGE: &str = "docs/errors.md";

#[test]
fn the_generated_errors_are_current() {
    let codes = members("TErrorCode").into_iter().map(|[name, number, comment]| {
        let parts = comment.split_once(" Retry: ").and_then(|(meaning, rest)| Some((meaning, rest.split_once(". ")?)));
        let (meaning, (retry, remedy)) = parts.unwrap_or_else(|| panic!("{name}: write `MEANING Retry: ANSWER. REMEDY`"));
        vec![name, number, meaning.to_owned(), retry.to_owned(), remedy.to_owned()]
    });
    check_table(PAGE, "codes", &["name", "code", "meaning", "retry", "what to do"], codes);
    let reasons = members("TErrorReason").into_iter().map(|[name, number, comment]| {
        let (codes, meaning) = comment.split_once(": ").unwrap_or_else(|| panic!("{name}: write `CODE or CODE: MEANING`"));
        let codes: Vec<String> = codes.replace(" or ", ", ").split(", ").map(|code| format!("`{code}`")).collect();
        vec![name, number, codes.join(", "), meaning.to_owned()]
    });
    check_table(PAGE, "reasons", &["name", "reason", "code", "meaning"], reasons);
}

/// The name, number and comment of each member of an enum.
fn members(name: &str) -> Vec<[String; 3]> {
    let idl = Document::read("idl/hqueue.thrift").text;
    let (body, _) = idl.split_once(&format!("enum {name} {{")).and_then(|(_, rest)| rest.split_once("\n}")).expect(name);
    let member = |text: &str| {
        let (comment, definition) = text.split_once("*/").expect("the comment ends");
        let words: Vec<&str> = comment.split_whitespace().filter(|word| *word != "*").collect();
        let [name, "=", number] = definition.split_whitespace().collect::<Vec<_>>()[..] else {
            panic!("each member needs its own comment: {definition}");
        };
        [format!("`{name}`"), number.trim_end_matches(',').to_owned(), words.join(" ")]
    };
    body.split("/**").skip(1).map(member).collect()
}
