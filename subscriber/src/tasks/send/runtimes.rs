//! Chooses the runtime on which a caller's jobs are sent.
//!
//! That is the caller's own, because any other may be idle or about to shut down. Tokio 1.48 cannot tell runtimes apart, so with that
//! version all callers share one that never stops. `scripts/test minimum-tokio` tests this.

use std::any::Any;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

use tokio::runtime::{Builder, Handle, Runtime};

#[derive(Hash)]
struct NoId;

/// An inherent method takes precedence over that of a trait, so this one is called only if Tokio has no `Handle::id`.
#[allow(dead_code, reason = "it is unused from Tokio 1.49 on")]
trait WithoutId {
    fn id(&self) -> NoId {
        NoId
    }
}

impl WithoutId for Handle {}

/// Returns a number that identifies the runtime, and its handle.
pub(super) fn for_caller() -> (u64, Handle) {
    let current = Handle::current();
    let id = current.id();
    let shared = if (&id as &dyn Any).is::<NoId>() { shared() } else { None };
    (BuildHasherDefault::<DefaultHasher>::new().hash_one(id), shared.unwrap_or(current))
}

/// Returns `None` if the runtime cannot be started.
fn shared() -> Option<Handle> {
    static RUNTIME: OnceLock<Option<Runtime>> = OnceLock::new();
    let start = || Builder::new_multi_thread().worker_threads(1).thread_name("hqueue-enqueue").enable_all().build().ok();
    RUNTIME.get_or_init(start).as_ref().map(|runtime| runtime.handle().clone())
}
