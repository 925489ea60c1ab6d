//! The changes that `hqueue auth` makes.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::authority::Authority;
use crate::files::{self, BROKER, BROKER_KEY, CA, CA_KEY, PRINCIPALS};
use crate::principals::PrincipalsFile;
use crate::{
    CertificateKind, CertificateMatch, CertificateRequest, Digest, Grant, Host, Name, PrincipalRecord, SecurityError, Token,
};

/// A security directory, locked against other writers until this is dropped.
#[derive(Debug)]
pub struct Directory {
    path: PathBuf,
    _lock: File,
}

impl Directory {
    /// Waits for the lock.
    pub fn open(path: &Path) -> Result<Self, SecurityError> {
        let lock = File::open(path).and_then(|dir| dir.lock().map(|()| dir));
        Ok(Self { path: path.to_owned(), _lock: lock.map_err(|error| SecurityError::file(path, error))? })
    }

    /// Creates a certificate authority, a broker certificate and the principal `admin`, and returns its token. Overwrites nothing.
    pub fn init(path: &Path, hosts: Vec<Host>, lifetime: Duration) -> Result<Token, SecurityError> {
        files::create_dir(path)?;
        let directory = Self::open(path)?;
        let all = [PRINCIPALS, CA, CA_KEY, BROKER, BROKER_KEY].map(|name| path.join(name));
        check_absent(&all, "use `auth add`, `auth rotate` or `auth cert` to change this directory")?;
        let (authority, root) = Authority::generate()?;
        let request = CertificateRequest::new(Name("broker".to_owned()), CertificateKind::Broker, hosts, lifetime);
        authority.issue(&request)?.write(&path.join(BROKER), &path.join(BROKER_KEY))?;
        root.write(&path.join(CA), &path.join(CA_KEY))?;
        directory.add(&Name("admin".to_owned()), vec![Grant::superuser()])
    }

    pub fn principals(&self) -> Result<BTreeMap<Name, PrincipalRecord>, SecurityError> {
        Ok(self.read()?.principals)
    }

    /// Adds a principal and returns its token.
    pub fn add(&self, name: &Name, grants: Vec<Grant>) -> Result<Token, SecurityError> {
        let token = Token::generate()?;
        let record = PrincipalRecord { grants, tokens: vec![Digest::of_token(token.reveal())], ..Default::default() };
        self.update(|file| match file.principals.insert(name.clone(), record) {
            None => Ok(token),
            Some(_) => Err(SecurityError::Rejected(format!(
                "principal {name} exists; use `auth set` to change its grants, or `auth rotate` for a new token"
            ))),
        })
    }

    pub fn set_grants(&self, name: &Name, grants: Vec<Grant>) -> Result<(), SecurityError> {
        self.update(|file| file.get_mut(name).map(|record| record.grants = grants))
    }

    pub fn remove(&self, name: &Name) -> Result<(), SecurityError> {
        self.update(|file| {
            file.get_mut(name)?;
            file.principals.remove(name);
            Ok(())
        })
    }

    /// Returns a new token, which replaces the principal's other tokens unless `keep_old` is set.
    pub fn rotate(&self, name: &Name, keep_old: bool) -> Result<Token, SecurityError> {
        let token = Token::generate()?;
        self.update(|file| {
            let tokens = &mut file.get_mut(name)?.tokens;
            tokens.retain(|_| keep_old);
            tokens.push(Digest::of_token(token.reveal()));
            Ok(token)
        })
    }

    /// Revokes all but the principal's newest token and newest certificate fingerprint.
    pub fn prune(&self, name: &Name) -> Result<(), SecurityError> {
        self.update(|file| {
            let record = file.get_mut(name)?;
            record.tokens = record.tokens.pop().into_iter().collect();
            let is_name = |entry: &CertificateMatch| matches!(entry, CertificateMatch::Name(_));
            let newest = record.certificates.iter().rfind(|entry| !is_name(entry)).cloned();
            record.certificates.retain(is_name);
            record.certificates.extend(newest);
            Ok(())
        })
    }

    /// Issues a certificate into `out` and returns the paths written. A broker gets a security directory without the CA key.
    pub fn issue(&self, request: &CertificateRequest, out: &Path, replace: bool) -> Result<Vec<PathBuf>, SecurityError> {
        let (name, mut principals) = (&request.name, self.read()?);
        let issued = Authority::load(&self.path)?.issue(request)?;
        if request.kind == CertificateKind::Client {
            principals.get_mut(name)?.certificates.push(CertificateMatch::Fingerprint(issued.fingerprint()));
        }
        let is_broker = request.kind == CertificateKind::Broker;
        let (dir, stem) = if is_broker { (out.join(&name.0), "broker") } else { (out.to_owned(), name.0.as_str()) };
        let (certificate, key) = (dir.join(format!("{stem}.pem")), dir.join(format!("{stem}.key")));
        let mut written = vec![certificate.clone(), key.clone()];
        if is_broker {
            written.extend([dir.join(CA), dir.join(PRINCIPALS)]);
        } else if key.ends_with(CA_KEY) || key.ends_with(BROKER_KEY) {
            check_absent(&written, "choose another name or --out")?;
        }
        if !replace {
            check_absent(&written, "pass --force to replace it")?;
        }
        files::create_dir(&dir)?;
        issued.write(&certificate, &key)?;
        match request.kind {
            CertificateKind::Broker => {
                files::write(&dir.join(CA), &files::read_text(&self.path.join(CA))?, files::PUBLIC)?;
                principals.write(&dir.join(PRINCIPALS))?;
            }
            CertificateKind::Client => principals.write(&self.path.join(PRINCIPALS))?,
            CertificateKind::Subscriber => {}
        }
        Ok(written)
    }

    /// A directory with the operator's own certificates starts without a principals file.
    fn read(&self) -> Result<PrincipalsFile, SecurityError> {
        let path = self.path.join(PRINCIPALS);
        match path.try_exists() {
            Ok(false) if self.path.join(BROKER).exists() => Ok(PrincipalsFile::default()),
            Ok(false) => Err(SecurityError::file(&self.path, "not a security directory; create one with `hqueue auth init`")),
            _ => PrincipalsFile::read(&path),
        }
    }

    fn update<T>(&self, change: impl FnOnce(&mut PrincipalsFile) -> Result<T, SecurityError>) -> Result<T, SecurityError> {
        let mut file = self.read()?;
        let result = change(&mut file)?;
        file.write(&self.path.join(PRINCIPALS))?;
        Ok(result)
    }
}

fn check_absent(paths: &[PathBuf], advice: &str) -> Result<(), SecurityError> {
    let existing = paths.iter().find(|path| path.exists());
    existing.map_or(Ok(()), |path| Err(SecurityError::file(path, format_args!("already exists; {advice}"))))
}
