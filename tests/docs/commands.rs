//! The commands of every document are run, and do as it says.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use crate::blocks::{Step, What, is_as_said, steps};
use crate::document::Document;
use crate::session::Session;

/// `HQUEUE_TEST_PAGE` selects one page, such as `docs/jobs.md`.
#[test]
fn every_command_of_the_documents_does_as_they_say() {
    let documents: Vec<Document> = match std::env::var("HQUEUE_TEST_PAGE") {
        Ok(page) => vec![Document::read(&page)],
        Err(_) => Document::all().into_iter().filter(Document::is_run_here).collect(),
    };
    let run = |document: &Document| catch_unwind(AssertUnwindSafe(|| follow_alone(document))).is_err();
    let failed: Vec<&str> = std::thread::scope(|scope| {
        // Two at a time: each has a broker, and starts many programs.
        let halves = documents.chunks(documents.len().div_ceil(2).max(1));
        let threads: Vec<_> = halves
            .map(|half| {
                scope.spawn(move || half.iter().filter(|document| run(document)).map(|d| d.name.as_str()).collect::<Vec<_>>())
            })
            .collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("failures are caught")).collect()
    });
    assert!(failed.is_empty(), "not as they say: {failed:?}");
}

/// A new user goes from the README through the contents, in one directory and with one broker, as `docs/README.md` describes.
#[test]
fn every_command_works_in_the_order_of_the_contents() {
    let mut session = Session::start();
    follow(&Document::read("README.md"), &mut session);
    for document in Document::in_reading_order().into_iter().filter(Document::is_run_here) {
        follow(&document, &mut session);
    }
    session.all_end();
}

/// A reader can also start at any page.
fn follow_alone(document: &Document) {
    let mut session = Session::start();
    follow(document, &mut session);
    session.all_end();
}

/// Stops the programs that the page starts. A broker that it only asks for keeps running for the next page.
fn follow(document: &Document, session: &mut Session) {
    let steps = steps(document);
    if steps.is_empty() {
        return;
    }
    let began = Instant::now();
    if steps.iter().any(starts_a_broker) {
        session.all_end();
    } else {
        assert!(document.text.contains("`hqueue standalone`"), "{}: tell the reader to run `hqueue standalone`", document.name);
        if session.running() == 0 {
            session.go_on("hqueue standalone");
            session.wait_until_it_prints("serving on");
        }
    }
    let shared = session.running();
    if document.text.contains("pip install ./sdk/python") {
        session.add_python();
    }
    let mut printed = String::new();
    for (index, step) in steps.iter().enumerate() {
        let place = format!("{}:{}", document.name, step.line);
        match &step.what {
            What::Script { text, code } | What::Shell { text, code } => {
                let (ended, output) =
                    if matches!(step.what, What::Shell { .. }) { session.shell(text) } else { session.run(text) };
                assert_eq!(ended, Some(*code), "{place}: {text}\n{output}\n{}", session.log());
                printed = output;
            }
            What::Output { lines } => {
                assert!(is_as_said(lines, &printed), "{place}: the block prints\n{printed}\nand not\n{}", lines.join("\n"));
            }
            What::GoesOn { text } => {
                let waits = matches!(steps.get(index + 1), Some(Step { what: What::WaitFor { .. }, .. }));
                assert!(waits, "{place}: after this block, tell the reader to wait until it prints `SOMETHING`");
                session.go_on(text);
            }
            What::WaitFor { text } => session.wait_until_it_prints(text),
            What::File { name, text } => session.save(name, text),
            What::AllEnd => session.all_end(),
        }
    }
    session.end_all_but(shared);
    println!("{}: {} steps in {:?}", document.name, steps.len(), began.elapsed());
}

fn starts_a_broker(step: &Step) -> bool {
    let (What::Script { text, .. } | What::GoesOn { text }) = &step.what else { return false };
    text.contains("hqueue standalone") || text.contains("hqueue broker")
}
