//! Runs the Thrift consumer of `docs/consumers.md` as the page prints it.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc;

use hqueue_tests::{Broker, PATIENCE, free_port};

use crate::harness::{Program, example};

/// Written into a fresh folder, with the library and what Thrift generates beside it, it prints what comes as it comes: nobody waits for a
/// buffer to fill.
#[test]
fn the_consumer_of_the_manual_prints_at_once() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let page = fs::read_to_string(root.join("docs/consumers.md")).unwrap();
    let (_, code) = page.split_once("```python\n").expect("Python on the page");
    let (code, _) = code.split_once("```").expect("its end");
    let port = free_port();
    assert!(code.contains("9500"), "{code}");
    let folder = tempfile::tempdir().unwrap();
    // Installs the library and Thrift's compiler.
    drop(example("python", &["setup"]));
    std::os::unix::fs::symlink(root.join("idl"), folder.path().join("idl")).unwrap();
    let generate = page.lines().find(|line| line.starts_with("thrift ")).expect("the command that generates code");
    assert!(Command::new("bash").args(["-c", generate]).current_dir(folder.path()).status().unwrap().success());
    let consumer = folder.path().join("gen-py/consumer.py");
    fs::write(&consumer, code.replace("9500", &port.to_string())).unwrap();
    let mut command = Command::new(built(root).join("languages/python/venv/bin/python"));
    command.arg(consumer);
    let (_program, stdout) = Program::start(command);
    let (line, lines) = mpsc::channel();
    std::thread::spawn(move || BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|text| line.send(text)));
    let broker = Broker::start();
    broker.create("greetings", 1);
    let add =
        page.lines().find(|line| line.starts_with("hqueue add_subscriber greetings printer")).expect("the command that adds it");
    let add = add.replace("9500", &port.to_string());
    broker.run(&add.split_whitespace().skip(1).collect::<Vec<_>>()).text();
    broker.run(&["put", "greetings", "--topic", "greeting", "hello world"]).text();
    assert_eq!(lines.recv_timeout(PATIENCE).unwrap(), "0 b'greeting' b'hello world'");
}

/// As `clients/lib.sh` finds it.
fn built(root: &Path) -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}
