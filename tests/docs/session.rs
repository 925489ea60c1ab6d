//! Where the commands of a document are run: a folder, ports and, unless the document starts one, a broker of their own.

use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use hqueue_tests::cluster::{fresh_root, shared_zookeeper};
use hqueue_tests::{Consumer, PATIENCE, free_port, hqueue, wait, wait_for};
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

use crate::document::root;

/// No command of a document runs for longer, on a machine that is very busy.
const LIMIT: Duration = Duration::from_secs(120);

/// The exit code that Bash reports for a program without a handler for SIGTERM.
const ENDED_BY_SIGTERM: i32 = 143;

/// The programs that are too long to print on a page.
const EXAMPLES: &str = "docs/examples";

pub(crate) struct Session {
    folder: TempDir,
    port: u16,
    http: u16,
    /// Consumes everything: 127.0.0.1:9500 of the documents.
    consumer: Consumer,
    /// Nothing listens here: ports 9501 and 9502.
    closed: u16,
    /// For a webhook that a document starts: port 9508.
    webhook: u16,
    zookeeper: Option<String>,
    goes_on: Vec<(String, Child)>,
}

impl Session {
    pub(crate) fn start() -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder");
        for name in ["idl", "clients", "README.md"] {
            symlink(root().join(name), folder.path().join(name)).expect("a link");
        }
        let mut session = Self {
            folder,
            port: free_port(),
            http: free_port(),
            consumer: Consumer::start(),
            closed: free_port(),
            webhook: free_port(),
            zookeeper: None,
            goes_on: Vec::new(),
        };
        session.write_program();
        session.copy_examples();
        session
    }

    /// Copies the example programs, with this session's ports.
    fn copy_examples(&mut self) {
        fs::create_dir_all(self.folder.path().join(EXAMPLES)).expect("a folder");
        for entry in fs::read_dir(root().join(EXAMPLES)).expect("the examples") {
            let name = format!("{EXAMPLES}/{}", entry.expect("an example").file_name().display());
            self.save(&name, &fs::read_to_string(root().join(&name)).expect("it is text"));
        }
    }

    /// `hqueue` in the `PATH`: a broker for which the document names no ports gets ours.
    fn write_program(&self) {
        let bin = self.folder.path().join("bin");
        fs::create_dir(&bin).expect("a folder");
        let flag =
            |name: &str, port: u16| format!("[[ \" $* \" == *\" --{name} \"* ]] || set -- \"$@\" --{name} 127.0.0.1:{port}\n");
        let flags = flag("listen", self.port) + &flag("http", self.http);
        let is_broker = "[[ $1 == standalone || $1 == broker ]] && [[ \" $* \" != *\" --help \"* ]]";
        let program = format!("#!/bin/bash\nif {is_broker}; then\n{flags}fi\nexec {} \"$@\"\n", hqueue().display());
        fs::write(bin.join("hqueue"), program).expect("it can be written");
        fs::set_permissions(bin.join("hqueue"), fs::Permissions::from_mode(0o755)).expect("it is ours");
    }

    /// `python` in the `PATH`, with the checkout's SDK and the Thrift library that the example client installs.
    pub(crate) fn add_python(&self) {
        let setup = Command::new(root().join("clients/python/run")).arg("setup").output().expect("it can be run");
        assert!(setup.status.success(), "{}", String::from_utf8_lossy(&setup.stderr));
        let target = root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()));
        let (sdk, python) = (root().join("sdk/python/src"), target.join("languages/python/venv/bin/python"));
        let path = self.folder.path().join("bin/python");
        fs::write(&path, format!("#!/bin/bash\nPYTHONPATH='{}' exec '{}' \"$@\"\n", sdk.display(), python.display()))
            .expect("it can be written");
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("it is ours");
    }

    pub(crate) fn save(&mut self, name: &str, text: &str) {
        let text = self.here(text);
        fs::write(self.folder.path().join(name), text).expect("it can be written");
    }

    pub(crate) fn start_broker(&mut self) {
        self.go_on("hqueue standalone --data the-broker-of-the-test");
        self.wait_until_it_prints("serving on");
    }

    /// The same command on this machine: our ports, our ZooKeeper.
    fn here(&mut self, text: &str) -> String {
        let mut text = text.to_owned();
        if text.contains(":2181/hqueue") {
            let place = self.zookeeper.get_or_insert_with(|| format!("{}{}", shared_zookeeper().host(), fresh_root()));
            text = text.replace("zk1:2181,zk2:2181,zk3:2181/hqueue", place).replace("127.0.0.1:2181/hqueue", place);
        }
        text.replace("127.0.0.1:9508", &format!("127.0.0.1:{}", self.webhook))
            .replace(", 9508)", &format!(", {})", self.webhook))
            .replace("0.0.0.0:9190", "127.0.0.1:9190")
            .replace(":9190", &format!(":{}", self.port))
            .replace(":9191", &format!(":{}", self.http))
            .replace("127.0.0.1:9500", &self.consumer.address())
            .replace("127.0.0.1:9501", &format!("127.0.0.1:{}", self.closed))
            .replace("127.0.0.1:9502", &format!("127.0.0.1:{}", self.closed))
    }

    fn command(&mut self, text: &str) -> Command {
        let text = self.here(text);
        let mut command = Command::new("bash");
        let path = format!("{}:{}", self.folder.path().join("bin").display(), std::env::var("PATH").unwrap_or_default());
        command.args(["-e", "-o", "pipefail", "-c", &text]).current_dir(self.folder.path()).env("PATH", path);
        command.env("HOME", self.folder.path()).env("HQUEUE_CONNECT", format!("hqueue://127.0.0.1:{}", self.port));
        command.env_remove("HQUEUE_LOG").process_group(0).stdin(Stdio::null());
        command
    }

    /// Runs a script to its end. Its exit code, and what it printed.
    pub(crate) fn run(&mut self, text: &str) -> (Option<i32>, String) {
        self.run_with(text, Stdio::null())
    }

    /// Lines of `hqueue shell`.
    pub(crate) fn shell(&mut self, lines: &str) -> (Option<i32>, String) {
        let path = self.folder.path().join("lines");
        let lines = self.here(lines);
        fs::write(&path, lines).expect("it can be written");
        self.run_with("hqueue shell", File::open(path).expect("it is there").into())
    }

    fn run_with(&mut self, text: &str, input: Stdio) -> (Option<i32>, String) {
        let path = self.folder.path().join("printed");
        let printed = File::create(&path).expect("a file");
        let mut command = self.command(text);
        command.stdin(input).stdout(printed.try_clone().expect("a descriptor")).stderr(printed);
        let mut child = command.spawn().expect("bash can be run");
        let code = ended(&mut child, text, LIMIT);
        let printed = String::from_utf8_lossy(&fs::read(path).expect("it was written")).into_owned();
        (code, printed)
    }

    /// Starts a program and leaves it running, as in another terminal. It does not wait for the program to be ready.
    pub(crate) fn go_on(&mut self, text: &str) {
        // Bash waits for what it runs, which gets the signal, too.
        let mut command = self.command(&format!("trap : TERM\n{text}"));
        let log = File::create(self.terminal(self.goes_on.len())).expect("a file");
        command.stdout(log.try_clone().expect("a descriptor")).stderr(log);
        self.goes_on.push((text.to_owned(), command.spawn().expect("bash can be run")));
    }

    /// Watches the output of the program that was last left running.
    pub(crate) fn wait_until_it_prints(&mut self, expected: &str) {
        let last = self.goes_on.len().checked_sub(1).expect("a program is running");
        let what = format!("{} prints {expected:?}", self.goes_on[last].0);
        wait(&what, LIMIT, || {
            let ended = self.goes_on[last].1.try_wait().expect("it is ours");
            assert!(ended.is_none(), "{what}: {ended:?}: {}", self.log());
            self.output_of(last).contains(expected)
        });
    }

    /// The number of programs that were left running.
    pub(crate) fn running(&self) -> usize {
        self.goes_on.len()
    }

    pub(crate) fn all_end(&mut self) {
        self.end_all_but(0);
    }

    /// Stops all but the first `kept` programs, the last first. An example's web server need not handle the signal, but HQueue must.
    pub(crate) fn end_all_but(&mut self, kept: usize) {
        while self.running() > kept {
            let (text, mut child) = self.goes_on.pop().expect("a program is running");
            signal(&child, Signal::TERM);
            let code = ended(&mut child, &text, LIMIT);
            let stopped = code == Some(0) || (code == Some(ENDED_BY_SIGTERM) && !text.contains("hqueue "));
            assert!(stopped, "{text}: exit code {code:?}: {}", self.output_of(self.goes_on.len()));
        }
    }

    /// The last lines of each running program.
    pub(crate) fn log(&self) -> String {
        let tail = |program: usize| {
            let output = self.output_of(program);
            let lines: Vec<&str> = output.lines().collect();
            lines[lines.len().saturating_sub(30)..].join("\n")
        };
        (0..self.goes_on.len()).map(tail).collect::<Vec<_>>().join("\n")
    }

    fn output_of(&self, program: usize) -> String {
        String::from_utf8_lossy(&fs::read(self.terminal(program)).expect("it was created")).into_owned()
    }

    fn terminal(&self, program: usize) -> PathBuf {
        self.folder.path().join(format!("terminal-{program}"))
    }
}

fn ended(child: &mut Child, text: &str, limit: Duration) -> Option<i32> {
    let deadline = Instant::now() + limit;
    let status = wait_for(&format!("the end of {text}"), limit + PATIENCE, || {
        if Instant::now() > deadline {
            signal(child, Signal::KILL);
        }
        child.try_wait().expect("it is ours")
    });
    status.code()
}

/// To a process of ours and everything that it has started.
fn signal(child: &Child, signal: Signal) {
    if let Some(group) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
        // It may have ended.
        let _ = kill_process_group(group, signal);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        for (_, child) in &mut self.goes_on {
            signal(child, Signal::KILL);
            let _ = child.wait();
        }
    }
}
