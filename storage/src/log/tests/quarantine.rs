//! Data of another queue is kept, listed and can be adopted.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::{Rig, UID, numbers};
use crate::conformance::START_MS;
use crate::disk::{DirEntry, Disk, DiskDir, DiskFile, PowerCut, SimulatedDisk};
use crate::store::MessageStore;

const OTHER: Uuid = Uuid::from_u128(2);

#[tokio::test]
async fn leftover_data_survives_a_recreated_queue_and_is_adopted() {
    let mut rig = Rig::simulated();
    rig.three_segments().await;
    let store = rig.open();
    assert_eq!(store.leftover("unused").await.unwrap(), None);
    let found = store.leftover("q").await.unwrap().unwrap();
    assert_eq!((found.stored.uid, found.messages, found.min_partitions, found.oldest_ms), (UID, 60, 2, START_MS));
    assert_eq!(found.partitions, [1]);
    assert_eq!(store.stored_queues().await.unwrap(), [found.stored]);

    rig.spec.uid = OTHER;
    let queue = rig.queue(&store).await;
    queue.put(1, &["new"]).await;
    assert_eq!(queue.all(1).await.texts(), ["new"]);
    let listed = store.stored_queues().await.unwrap();
    assert_eq!(listed.iter().map(|stored| (stored.uid, stored.quarantined)).collect::<Vec<_>>(), [(OTHER, false), (UID, true)]);

    store.remove_queue("q", OTHER).await.unwrap();
    rig.spec.uid = store.leftover("q").await.unwrap().unwrap().stored.uid;
    assert_eq!(numbers(&rig.queue(&store).await, 1).await, ((0..60).collect(), 0));
    assert_eq!(store.stored_queues().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_crash_while_quarantining_loses_nothing() {
    for cut in 0..20 {
        let mut rig = Rig::simulated();
        rig.three_segments().await;
        let store = rig.open();
        rig.spec.uid = OTHER;
        rig.simulated.cut_power_after(Some(cut));
        drop(rig.try_queue(&store).await);
        rig.cut_power(if cut % 2 == 0 { PowerCut::LoseUnsynced } else { PowerCut::KeepAll });
        rig.spec.uid = UID;
        let store = rig.open();
        assert_eq!(numbers(&rig.queue(&store).await, 1).await.0.len(), 60, "cut {cut}");
    }
}

#[tokio::test]
async fn segments_copied_into_another_queue_survive_its_writes_and_its_drop() {
    let old = Rig::simulated();
    let backup = old.three_segments().await;
    for writes in [false, true] {
        let mut rig = Rig::simulated();
        rig.spec.uid = OTHER;
        let store = rig.open();
        let queue = rig.queue(&store).await;
        for path in &backup {
            rig.disk.create(path).unwrap();
            rig.replace(path, &old.bytes(path));
        }
        if writes {
            queue.try_put(0, &["would replace the first segment"]).await.unwrap_err();
            store.sweep();
            queue.put(0, &["new"]).await;
        }
        store.remove_queue("q", OTHER).await.unwrap();
        rig.spec.uid = UID;
        assert_eq!(numbers(&rig.queue(&store).await, 1).await, ((0..60).collect(), 0));
    }
}

#[tokio::test]
async fn a_wrong_uid_file_costs_nothing() {
    let rig = Rig::simulated();
    rig.three_segments().await;
    rig.replace(&rig.dir().join("uid"), OTHER.to_string().as_bytes());
    let store = rig.open();
    assert_eq!(numbers(&rig.queue(&store).await, 1).await.0.len(), 60);
}

#[tokio::test]
async fn names_that_the_disk_cannot_tell_apart_are_rejected() {
    let mut rig = Rig::simulated();
    rig.disk = Arc::new(CaseInsensitive(rig.simulated.clone()));
    rig.three_segments().await;
    let store = rig.open();
    let lower = rig.queue(&store).await;
    (rig.spec.name, rig.spec.uid) = ("Q".to_owned(), OTHER);
    for error in [store.leftover("Q").await.unwrap_err(), rig.try_queue(&store).await.unwrap_err()] {
        assert!(error.to_string().contains("ignores letter case"), "{error}");
    }
    store.remove_queue("Q", OTHER).await.unwrap();
    assert_eq!((rig.files(".segment").len(), numbers(&lower, 1).await.0.len()), (3, 60));
}

#[derive(Debug)]
struct CaseInsensitive(SimulatedDisk);

macro_rules! with_lowercase_paths {
    ($($method:ident($($path:ident),*) -> $result:ty;)*) => {
        $(fn $method(&self, $($path: &Path),*) -> $result {
            self.0.$method($(Path::new(&$path.as_os_str().to_ascii_lowercase())),*)
        })*
    };
}

impl Disk for CaseInsensitive {
    with_lowercase_paths! {
        create(path) -> io::Result<Arc<dyn DiskFile>>;
        open(path) -> io::Result<Arc<dyn DiskFile>>;
        rename(from, to) -> io::Result<()>;
        remove_file(path) -> io::Result<()>;
        list(path) -> io::Result<Vec<DirEntry>>;
        exists(path) -> io::Result<bool>;
        create_dir_all(path) -> io::Result<()>;
        remove_dir_all(path) -> io::Result<()>;
        open_dir(path) -> io::Result<Arc<dyn DiskDir>>;
        free_bytes(path) -> io::Result<u64>;
        boot_id() -> Option<String>;
        native_path(path) -> Option<PathBuf>;
    }
}
