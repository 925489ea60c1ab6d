//! Real PostgreSQL servers (Debian's package `postgresql`), each in a temporary directory.
//!
//! The superuser is `postgres` and needs no password. [`Postgres::url`] logs in as `hqueue`, an ordinary role that owns the database
//! `hqueue`.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::port::free_port;
use crate::wait::{PATIENCE, wait};

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// Stops the server and removes its directory when standard input ends, which it does however the test process exits.
const KEEPER: &str = r#"read -r _; "$1" stop -D "$2/data" -m immediate -t 20; cd /; rm -rf "$2""#;

/// A server. It is stopped and removed when dropped.
#[derive(Debug)]
pub struct Postgres {
    directory: PathBuf,
    port: u16,
    keeper: Child,
}

impl Postgres {
    #[must_use]
    pub fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts with extra lines in `postgresql.conf`.
    #[must_use]
    pub fn start_with(settings: &[&str]) -> Self {
        let server = Self::initialized();
        server.configure(&["listen_addresses = '127.0.0.1'", "unix_socket_directories = ''", "shared_buffers = 32MB"]);
        // Shared memory files would be left behind in /dev/shm.
        server.configure(&["dynamic_shared_memory_type = mmap", "wal_keep_size = 256MB", "wal_retrieve_retry_interval = 200ms"]);
        server.configure(settings);
        server.resume();
        server.sql_in("postgres", "CREATE ROLE hqueue LOGIN");
        server.sql_in("postgres", "CREATE DATABASE hqueue OWNER hqueue");
        server
    }

    /// The URL of a new schema on a server that all tests of this process share. For tests that do nothing to the server.
    #[must_use]
    pub fn shared_url() -> String {
        static SERVER: LazyLock<Postgres> = LazyLock::new(|| Postgres::start_with(&["max_connections = 300"]));
        static SCHEMAS: AtomicUsize = AtomicUsize::new(0);
        format!("{}?schema=test_{}", SERVER.url(), SCHEMAS.fetch_add(1, Ordering::Relaxed))
    }

    /// The path of one of PostgreSQL's programs, in the newest installed version.
    #[must_use]
    pub fn program(name: &str) -> PathBuf {
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
        let newest = versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").exists()).max();
        newest.expect("PostgreSQL is installed (apt-get install postgresql)").join(name)
    }

    #[must_use]
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Contains `data` and `log`.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    #[must_use]
    pub fn url(&self) -> String {
        Self::url_of(&[self.port])
    }

    /// A URL with several hosts, or with the port of a proxy.
    #[must_use]
    pub fn url_of(ports: &[u16]) -> String {
        let hosts: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        format!("postgres://hqueue@{}/hqueue", hosts.join(","))
    }

    /// Runs SQL as the superuser in the database `hqueue`. Returns a line per row, with `|` between columns.
    pub fn sql(&self, sql: &str) -> String {
        self.sql_in("hqueue", sql)
    }

    /// Waits until a query returns `expected`.
    #[track_caller]
    pub fn wait_until(&self, sql: &str, expected: &str) {
        wait(&format!("{sql} returns {expected}"), PATIENCE, || self.sql(sql) == expected);
    }

    /// Appends lines to `postgresql.conf`. They apply after [`reload`](Self::reload) or a restart.
    pub fn configure(&self, settings: &[&str]) {
        let mut file = OpenOptions::new().append(true).open(self.directory.join("data/postgresql.conf")).expect("the settings");
        writeln!(file, "{}", settings.join("\n")).expect("the settings are written");
    }

    /// Returns before the server's processes have read the new settings.
    pub fn reload(&self) {
        self.run("pg_ctl", &["reload", "-D", "data"]);
    }

    /// Writes a file that only the server's user can read. `name` is relative to [`directory`](Self::directory).
    pub fn write(&self, name: &str, content: &str) -> PathBuf {
        let path = self.directory.join(name);
        fs::write(&path, content).expect("the file is written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("the mode is set");
        chown(&path, server_user(), server_user()).expect("the owner is set");
        path
    }

    /// Shuts down cleanly.
    pub fn stop(&self) {
        self.run("pg_ctl", &["stop", "-D", "data", "-m", "fast"]);
    }

    /// Ends all processes at once. The next start runs crash recovery.
    pub fn crash(&self) {
        self.run("pg_ctl", &["stop", "-D", "data", "-m", "immediate"]);
    }

    /// Starts a stopped server on the same port, and waits until it accepts connections.
    pub fn resume(&self) {
        self.run("pg_ctl", &["start", "-D", "data", "-l", "log", "-o", &format!("-p {}", self.port)]);
    }

    /// Crashes and recovers.
    pub fn restart(&self) {
        self.crash();
        self.resume();
    }

    /// Starts an asynchronous standby, and waits until it is streaming.
    #[must_use]
    pub fn standby(&self) -> Self {
        let standby = Self::empty();
        let name = format!("standby_{}", standby.port);
        let source = format!("host=127.0.0.1 port={} user=postgres application_name={name}", self.port);
        standby.run("pg_basebackup", &["-D", "data", "-d", &source, "--write-recovery-conf", "--checkpoint=fast", "--no-sync"]);
        // After a promotion it would wait for a standby of its own.
        standby.configure(&["synchronous_standby_names = ''"]);
        standby.resume();
        self.wait_until(&format!("SELECT state FROM pg_stat_replication WHERE application_name = '{name}'"), "streaming");
        standby
    }

    /// Starts a standby that every later commit waits for.
    #[must_use]
    pub fn synchronous_standby(&self) -> Self {
        let standby = self.standby();
        self.configure(&[&format!("synchronous_standby_names = 'standby_{}'", standby.port)]);
        // After a reload, commits wait only once the checkpointer has read the setting, and that cannot be observed directly.
        self.reload();
        self.wait_until("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'", "1");
        self.sql("CHECKPOINT");
        standby
    }

    /// Makes this standby a primary, and waits until it accepts writes.
    pub fn promote(&self) {
        self.run("pg_ctl", &["promote", "-D", "data"]);
        self.wait_until("SELECT pg_is_in_recovery()", "f");
    }

    /// A command that runs as the server's user in the server's directory, without the caller's `PG*` variables.
    #[must_use]
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        command_in(&self.directory, program.as_ref())
    }

    /// Runs one of PostgreSQL's programs, and returns its output.
    pub fn run(&self, program: &str, arguments: &[&str]) -> String {
        let output = self.command(Self::program(program)).args(arguments).output().expect("the program starts");
        assert!(output.status.success(), "{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    fn sql_in(&self, database: &str, sql: &str) -> String {
        self.run("psql", &["-XqAt", "-h", "127.0.0.1", "-p", &self.port.to_string(), "-U", "postgres", "-d", database, "-c", sql])
    }

    /// Copies one result of `initdb`, which takes longer than most tests.
    fn initialized() -> Self {
        static TEMPLATE: LazyLock<Postgres> = LazyLock::new(|| {
            let template = Postgres::empty();
            template.run("initdb", &["-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"]);
            template
        });
        let server = Self::empty();
        let copied = server.command("cp").arg("-a").arg(TEMPLATE.directory.join("data")).arg("data").status();
        assert!(copied.expect("cp starts").success(), "the data directory cannot be copied");
        server
    }

    fn empty() -> Self {
        let pg_ctl = Self::program("pg_ctl");
        // Not in TMPDIR, which the server's user may be unable to enter.
        let directory = tempfile::Builder::new().prefix("hqueue-postgres-").tempdir_in("/tmp").expect("a directory").keep();
        chown(&directory, server_user(), server_user()).expect("the owner is set");
        let mut keeper = command_in(&directory, Path::new("sh"));
        keeper.args(["-c", KEEPER, "sh"]).arg(pg_ctl).arg(&directory).process_group(0);
        let keeper = keeper.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("sh starts");
        Self { directory, port: free_port(), keeper }
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.join("log")).unwrap_or_default();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("PostgreSQL on port {}:\n{}", self.port, lines[lines.len().saturating_sub(30)..].join("\n"));
        }
        // Closes the keeper's standard input first.
        let _ = self.keeper.wait();
    }
}

fn server_user() -> Option<u32> {
    rustix::process::geteuid().is_root().then_some(NOBODY)
}

fn command_in(directory: &Path, program: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(directory).env_clear().env("PATH", "/usr/bin:/bin").env("HOME", directory);
    if let Some(user) = server_user() {
        command.uid(user).gid(user);
    }
    command
}
