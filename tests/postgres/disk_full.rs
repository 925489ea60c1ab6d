//! The database's tables are on a file system that is really full.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, chown};

use hqueue_tests::postgres::Postgres;
use hqueue_tests::small_disk::SmallDisk;

use crate::cluster::{start, wait_until_even};

#[test]
#[ignore = "needs the right to mount a tmpfs"]
fn a_new_broker_takes_over_and_a_queue_can_be_emptied_and_dropped() {
    let disk = SmallDisk::mount(32).unwrap();
    // Another vacuum would hide a missing reserve.
    let server = Postgres::start_with(&["autovacuum = off"]);
    let tables = disk.path().join("tables");
    fs::create_dir(&tables).unwrap();
    for directory in [disk.path(), &tables] {
        chown(directory, Some(server.directory().metadata().unwrap().uid()), None).unwrap();
    }
    server.sql(&format!("CREATE TABLESPACE small OWNER hqueue LOCATION '{}'", tables.display()));
    server.sql("ALTER DATABASE hqueue SET default_tablespace = small");
    let fill = |name| io::copy(&mut io::repeat(0), &mut File::create(disk.path().join(name)).unwrap()).unwrap_err();

    let [mut first] = start([&server.url()], "30s");
    first.create("q", 64);
    first.run(&["add_subscriber", "q", "s"]).text();
    first.put("q", 0, &["x".repeat(100_000)]);
    server.wait_until("SELECT count(*) > 0 FROM hqueue.ballast", "t");
    assert_eq!(fill("first").kind(), io::ErrorKind::StorageFull);
    first.stop();

    let second = start([&server.url()], "30s");
    wait_until_even(&second, "q");
    let [second] = second;
    assert_eq!(second.scan("q", 0).len(), 1);
    second.run(&["truncate_queue", "q", "--yes"]).text();
    assert_eq!(second.scan("q", 0).len(), 0);
    fill("second");
    second.run(&["disable", "q"]).text();
    second.run(&["drop", "q", "--yes"]).text();
    assert_eq!(server.sql("SELECT count(*) FROM pg_tables WHERE tablename LIKE 'blocks%'"), "0");
}
