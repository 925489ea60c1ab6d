//! File names, and how the files are read and written.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytes;
use hqueue_protocol::tls::Certificate;

use crate::SecurityError;

pub(crate) const CA: &str = "ca.pem";
pub(crate) const CA_KEY: &str = "ca.key";
pub(crate) const BROKER: &str = "broker.pem";
pub(crate) const BROKER_KEY: &str = "broker.key";
pub(crate) const PRINCIPALS: &str = "principals.toml";

pub(crate) const SECRET: u32 = 0o600;
pub(crate) const PUBLIC: u32 = 0o644;

/// Reads UTF-8, or UTF-16 with a byte order mark.
pub(crate) fn read_text(path: &Path) -> Result<String, SecurityError> {
    let text = File::open(path).and_then(|file| io::read_to_string(DecodeReaderBytes::new(file)));
    text.map_err(|error| SecurityError::file(path, error))
}

pub(crate) fn read_certificates(path: &Path) -> Result<Vec<Certificate>, SecurityError> {
    let pem = fs::read(path).map_err(|error| SecurityError::file(path, error))?;
    Certificate::all_from_pem(&pem).map_err(|error| SecurityError::file(path, error))
}

pub(crate) fn create_dir(path: &Path) -> Result<(), SecurityError> {
    DirBuilder::new().recursive(true).mode(0o755).create(path).map_err(|error| SecurityError::file(path, error))
}

/// Replaces a file atomically and durably. An existing file keeps its owner and group access, so that a broker can still read it
/// after `sudo hqueue auth`.
pub(crate) fn write(path: &Path, text: &str, mode: u32) -> Result<(), SecurityError> {
    let replace = || -> io::Result<()> {
        let target = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
        let dir = target.parent().ok_or(io::ErrorKind::InvalidInput)?;
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        let old = fs::metadata(&target).ok();
        if let Some(old) = &old {
            fchown(&file, Some(old.uid()), Some(old.gid()))?;
        }
        file.as_file().set_permissions(Permissions::from_mode(mode | old.map_or(0, |old| old.mode() & 0o040)))?;
        file.write_all(text.as_bytes())?;
        file.as_file().sync_all()?;
        file.persist(&target)?;
        File::open(dir)?.sync_all()
    };
    replace().map_err(|error| SecurityError::file(path, error))
}
