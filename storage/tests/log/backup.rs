//! A backup holds what was committed when it began, whatever happens to the log while it is read.

use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use hqueue_storage::backup::{Destination, Part, Snapshot};
use hqueue_storage::data_format;
use hqueue_storage::delayed::Change;
use hqueue_storage::disk::{Disk, PowerCut, SimulatedDisk};
use hqueue_storage::log::verify;
use hqueue_storage::store::{SizeLimit, WhenFull};

use crate::support::{Lab, Ledger, Opened, run};

fn data() -> &'static Path {
    Path::new("/data")
}

async fn fill(opened: &Opened, ledger: &mut Ledger, puts: i16) {
    for n in 0..puts {
        ledger.put(&opened.queue, n % 2, 2, 4000).await.unwrap();
    }
}

async fn snapshot(opened: &Opened) -> Snapshot {
    Snapshot::new(data(), opened.queue.store.pin_files().await.unwrap(), Vec::new()).unwrap()
}

fn parts(mut snapshot: Snapshot) -> Vec<Part> {
    std::iter::from_fn(|| snapshot.read(30_000).unwrap()).collect()
}

fn write<'a>(disk: &SimulatedDisk, files: usize, parts: impl IntoIterator<Item = &'a Part>) -> io::Result<bool> {
    let mut destination = Destination::create(Arc::new(disk.clone()), data(), files)?;
    parts.into_iter().try_for_each(|part| destination.write(part)).map(|()| destination.is_complete())
}

async fn restore(lab: &Lab, snapshot: Snapshot) -> Opened {
    let disk = lab.disk();
    assert!(write(&disk, snapshot.files(), &parts(snapshot)).unwrap());
    let disk = disk.power_cut(PowerCut::LoseUnsynced);
    let report = verify(&(Arc::new(disk.clone()) as _), data(), &mut |_, _| {}).unwrap();
    assert!(report.problems.is_empty() && report.notes.is_empty(), "{report:?}");
    assert_eq!(report.format_version, data_format::VERSION);
    lab.open(disk).await
}

#[test]
fn recycling_truncating_and_dropping_do_not_change_it() {
    for mut lab in [Lab::new(2), Lab::new(2).compressed()] {
        run(async {
            lab.spec.limit = Some(SizeLimit { max_bytes: 300_000, when_full: WhenFull::DropOldest, keep_unread: false });
            let (disk, mut ledger) = (lab.disk(), Ledger::new(&lab));
            let opened = lab.open(disk.clone()).await;
            fill(&opened, &mut ledger, 80).await;
            let (snapshot, expected) = (snapshot(&opened).await, opened.queue.all(0).await.messages);
            fill(&opened, &mut ledger, 100).await;
            opened.queue.store.truncate().await.unwrap();
            opened.store.remove_queue(&lab.spec.name, lab.spec.uid).await.unwrap();
            assert_eq!(restore(&lab, snapshot).await.queue.all(0).await.messages, expected);
        });
    }
}

#[test]
fn compacting_and_clearing_delayed_messages_do_not_change_it() {
    run(async {
        let lab = Lab::new(1);
        let disk = lab.disk();
        let opened = lab.open(disk.clone()).await;
        let (table, mut pinned) = (opened.queue.store.delay_table().unwrap(), None);
        for key in 1..=100 {
            table.write(0, vec![Change::put(vec![key].into(), vec![key; 20_000])]).await.unwrap();
            if key == 30 {
                pinned = Some(snapshot(&opened).await);
            }
        }
        table.clear().await.unwrap();
        let copy = restore(&lab, pinned.unwrap()).await;
        let rows = copy.queue.store.delay_table().unwrap().scan(0, Bytes::new()..vec![255].into(), 1000).await.unwrap();
        assert!(rows.iter().map(|(_, value)| value[0]).eq(1..=30));
    });
}

#[test]
fn an_interrupted_copy_is_refused() {
    run(async {
        let lab = Lab::new(2);
        let (disk, mut ledger) = (lab.disk(), Ledger::new(&lab));
        let opened = lab.open(disk.clone()).await;
        fill(&opened, &mut ledger, 10).await;
        let snapshot = snapshot(&opened).await;
        let (files, parts) = (snapshot.files(), parts(snapshot));
        for cut in 0.. {
            let copy = lab.disk();
            copy.cut_power_after(Some(cut));
            let is_complete = write(&copy, files, &parts).is_ok();
            let copy = copy.power_cut(PowerCut::Random(cut));
            let has_files = copy.list(data()).is_ok_and(|names| !names.is_empty());
            if is_complete || (has_files && data_format::check(&copy, data()).is_ok()) {
                ledger.check(&lab.open(copy).await.queue).await.unwrap();
            }
            if is_complete {
                break;
            }
        }
        for lost in 1..parts.len() {
            let copy = lab.disk();
            assert!(!write(&copy, files, parts[..lost].iter().chain(&parts[lost + 1..])).unwrap_or(false));
            assert!(data_format::check(&copy, data()).unwrap_err().to_string().contains("incomplete backup"));
        }
    });
}

#[test]
fn nothing_is_written_outside_the_directory() {
    for path in ["../other", "/other", "queues/../../other"] {
        let part = Part { path: path.to_owned(), file_len: 0, offset: 0, data: Vec::new() };
        assert_eq!(write(&SimulatedDisk::new(), 2, [&part]).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }
}
