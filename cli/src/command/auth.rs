//! `hqueue auth`

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use hqueue_security::{CertificateKind, CertificateRequest, Directory, Grant, Host, Name, SecurityError, Token};
use serde_json::json;

use crate::connection::Format;
use crate::failure::Failure;
use crate::output::{Table, print_json};
use crate::stderr::say;
use crate::stdout::stdout;
use crate::{paths, values};

/// Create and manage the certificates, tokens and grants for --security.
///
/// These commands edit a directory and do not contact a broker. After a change, copy principals.toml to every broker and send it
/// SIGHUP. A token is printed once, alone on standard output, and only its hash is stored.
#[derive(Args, Debug)]
pub(crate) struct Auth {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Create a certificate authority, a broker certificate and the principal admin, and print its token.
    Init {
        /// The security directory to create.
        #[arg(value_parser = paths::directory())]
        dir: PathBuf,
        /// Make the broker's certificate valid for this host name or IP address.
        ///
        /// Clients refuse a broker that they reach under any other name, so list them all. Can be repeated or comma-separated.
        #[arg(long = "host", value_name = "HOST", required = true, num_args = 1.., value_delimiter = ',')]
        hosts: Vec<Host>,
        #[command(flatten)]
        lifetime: Lifetime,
    },
    /// Add a principal and print its token.
    Add(Grants),
    /// Replace a principal's grants.
    Set(Grants),
    /// List the principals and their grants.
    List {
        /// The security directory.
        dir: PathBuf,
        /// Print text for people, or JSON for programs.
        #[arg(long, value_enum, ignore_case = true, default_value_t = Format::Text)]
        format: Format,
    },
    /// Remove a principal, which revokes its tokens and certificates.
    Remove(Target),
    /// Replace a principal's token and print the new one.
    Rotate {
        #[command(flatten)]
        target: Target,
        /// Keep the old tokens valid until `auth prune`.
        ///
        /// Clients can then switch one at a time. By default, the old tokens stop working when the brokers reload.
        #[arg(long)]
        keep_old: bool,
    },
    /// Revoke all but a principal's newest token and newest certificate.
    Prune(Target),
    /// Issue a certificate, and print the paths of the new files.
    Cert(Cert),
}

#[derive(Args, Debug)]
struct Target {
    /// The security directory.
    dir: PathBuf,
    /// The principal.
    name: Name,
}

#[derive(Args, Debug)]
struct Grants {
    #[command(flatten)]
    target: Target,
    /// Allow an action on the matching queues: monitor, produce, consume, operate or admin.
    ///
    /// Whatever is not granted is forbidden. consume:QUEUE-GLOB:NAME-GLOB also limits the subscriber names. Can be repeated or
    /// comma-separated.
    #[arg(long = "grant", value_name = "ACTION:QUEUE-GLOB", required = true, num_args = 1.., value_delimiter = ',')]
    grants: Vec<Grant>,
}

#[derive(Args, Debug)]
struct Lifetime {
    /// Make the certificate valid for this long.
    ///
    /// Once it has expired, new connections fail. Renew it before then with `auth cert --force`.
    #[arg(long, value_name = "DURATION", default_value = "730d",
          value_parser = values::length(Duration::from_secs(1), Duration::from_secs(3650 * 86_400)))]
    valid_for: Duration,
}

#[derive(Args, Debug)]
struct Cert {
    /// The security directory that has ca.key.
    dir: PathBuf,
    /// The certificate's name. For a client, an existing principal.
    name: Name,
    /// Choose who will use the certificate.
    #[arg(long, value_enum, ignore_case = true, requires_ifs = [("broker", "hosts"), ("subscriber", "hosts")])]
    kind: Kind,
    /// Make the certificate valid for this host name or IP address.
    ///
    /// A broker or a subscriber needs every name under which it is reached. Can be repeated or comma-separated.
    #[arg(long = "host", value_name = "HOST", num_args = 1.., value_delimiter = ',')]
    hosts: Vec<Host>,
    /// Write the files to this directory instead of DIR/certs.
    #[arg(long, value_parser = paths::directory())]
    out: Option<PathBuf>,
    /// Overwrite existing files, to renew a certificate.
    ///
    /// By default, the command fails if they exist.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    lifetime: Lifetime,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// Writes OUT/NAME/, a security directory without the CA key.
    Broker,
    /// Writes OUT/NAME.pem and OUT/NAME.key, which authenticate the principal NAME.
    Client,
    /// Writes OUT/NAME.pem and OUT/NAME.key for a push endpoint.
    Subscriber,
}

impl From<SecurityError> for Failure {
    fn from(error: SecurityError) -> Self {
        Self::failed(error)
    }
}

impl Auth {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::Init { dir, hosts, lifetime } => return init(&dir, hosts, lifetime.valid_for),
            Action::List { dir, format } => return list(&dir, format),
            Action::Cert(cert) => return cert.run(),
            Action::Add(Grants { target, grants }) => print_token(&Directory::open(&target.dir)?.add(&target.name, grants)?)?,
            Action::Set(Grants { target, grants }) => Directory::open(&target.dir)?.set_grants(&target.name, grants)?,
            Action::Remove(target) => Directory::open(&target.dir)?.remove(&target.name)?,
            Action::Rotate { target, keep_old } => print_token(&Directory::open(&target.dir)?.rotate(&target.name, keep_old)?)?,
            Action::Prune(target) => Directory::open(&target.dir)?.prune(&target.name)?,
        }
        remind_to_reload();
        Ok(())
    }
}

impl Cert {
    fn run(self) -> Result<(), Failure> {
        let kind = match self.kind {
            Kind::Broker => CertificateKind::Broker,
            Kind::Client => CertificateKind::Client,
            Kind::Subscriber => CertificateKind::Subscriber,
        };
        let request = CertificateRequest::new(self.name, kind, self.hosts, self.lifetime.valid_for);
        let out = self.out.unwrap_or_else(|| self.dir.join("certs"));
        let written = Directory::open(&self.dir)?.issue(&request, &out, self.force)?;
        written.iter().try_for_each(|path| writeln!(stdout(), "{}", path.display()))?;
        if kind == CertificateKind::Client {
            remind_to_reload();
        }
        Ok(())
    }
}

fn init(dir: &Path, hosts: Vec<Host>, lifetime: Duration) -> Result<(), Failure> {
    print_token(&Directory::init(dir, hosts, lifetime)?)?;
    say(format_args!("hqueue: save the admin token, it is not stored. Start the broker with --security {}", dir.display()));
    say(format_args!("hqueue: clients need HQUEUE_TOKEN and HQUEUE_TLS_CA={}", dir.join("ca.pem").display()));
    Ok(())
}

fn list(dir: &Path, format: Format) -> Result<(), Failure> {
    let principals = Directory::open(dir)?.principals()?;
    if matches!(format, Format::Json) {
        let rows = principals.iter().map(|(name, record)| {
            json!({
                "name": name, "description": record.description, "grants": record.grants,
                "tokens": record.tokens.len(), "certificates": record.certificates,
            })
        });
        return print_json(&json!({ "principals": rows.collect::<Vec<_>>() }));
    }
    let mut table = Table::new(&["NAME", ">TOKENS", ">CERTIFICATES", "GRANTS"]);
    for (name, record) in principals {
        let grants: Vec<_> = record.grants.iter().map(Grant::to_string).collect();
        table.row(vec![name.into(), record.tokens.len().to_string(), record.certificates.len().to_string(), grants.join(" ")]);
    }
    Ok(table.write(&mut stdout())?)
}

/// A closed pipe is an error here, because the token cannot be shown again.
fn print_token(token: &Token) -> Result<(), Failure> {
    writeln!(stdout(), "{}", token.reveal())
        .map_err(|error| Failure::failed(format_args!("cannot print the token ({error}); get another with `auth rotate`")))
}

fn remind_to_reload() {
    say("hqueue: updated principals.toml; running brokers need the new file and SIGHUP");
}
