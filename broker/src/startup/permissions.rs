//! Keeps stored messages and secrets from other local users.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use crate::reconcile::FAILURES_FILE;

const OTHERS: u32 = 0o007;

/// Creates a directory that only its owner and group can enter, unless it exists.
pub fn create_private(path: &Path) {
    // Opening the directory reports any failure.
    let _ = path.parent().map(fs::create_dir_all);
    let _ = DirBuilder::new().mode(0o777 & !OTHERS).create(path);
}

/// Closes whatever can hold users' data. An existing data directory may hold other files, so its own mode stays.
pub fn restrict_data(data: &Path) {
    for name in ["coordination", "queues", FAILURES_FILE] {
        restrict(&data.join(name));
    }
}

/// Takes away the access of other users, if the path exists.
fn restrict(path: &Path) {
    let restricted = path.metadata().and_then(|metadata| match metadata.permissions().mode() {
        mode if mode & OTHERS == 0 => Ok(()),
        mode => fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS)),
    });
    if let Some(error) = restricted.err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!("{} is accessible to every local user: {error}", path.display());
    }
}
