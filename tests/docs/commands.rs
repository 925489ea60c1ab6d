//! The commands of every document are run, and do as it says.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use crate::blocks::{Step, What, is_as_said, steps};
use crate::document::Document;
use crate::session::Session;

#[test]
fn every_command_of_the_documents_does_as_they_say() {
    let documents: Vec<Document> = Document::all().into_iter().filter(Document::is_run_here).collect();
    let run = |document: &Document| catch_unwind(AssertUnwindSafe(|| follow(document, &mut Session::start()))).is_err();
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

/// A new user goes from the README to the tour, in one directory and with the same data.
#[test]
fn the_readme_and_the_tour_work_in_order() {
    let mut session = Session::start();
    for name in ["README.md", "docs/tour.md"] {
        follow(&Document::read(name), &mut session);
    }
}

fn follow(document: &Document, session: &mut Session) {
    let steps = steps(document);
    if steps.is_empty() {
        return;
    }
    let began = Instant::now();
    if !steps.iter().any(starts_a_broker) {
        assert!(document.text.contains("`hqueue standalone`"), "{}: tell the reader to run `hqueue standalone`", document.name);
        session.start_broker();
    }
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
    session.all_end();
    println!("{}: {} steps in {:?}", document.name, steps.len(), began.elapsed());
}

fn starts_a_broker(step: &Step) -> bool {
    let (What::Script { text, .. } | What::GoesOn { text }) = &step.what else { return false };
    text.contains("hqueue standalone") || text.contains("hqueue broker")
}
