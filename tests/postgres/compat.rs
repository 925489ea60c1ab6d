//! A released database opens with nothing missing. See `tests/compat/README.md`.

#[path = "../compat/opened.rs"]
mod opened;
#[path = "../compat/third_release.rs"]
mod third_release;

use std::fs::File;

use hqueue_tests::postgres::Postgres;

use crate::cluster::setup;

#[test]
fn a_dump_of_the_third_release_opens() {
    let server = Postgres::start();
    third_release::assert_opens("9ad9738/postgres.tar.gz", |dir| {
        let mut restore = server.command(Postgres::program("pg_restore"));
        restore.args(["--single-transaction", "--no-owner", "--dbname", &server.url()]);
        assert!(restore.stdin(File::open(dir.join("hqueue.dump")).unwrap()).status().unwrap().success());
        setup(&server.url(), "10s")
    });
}
