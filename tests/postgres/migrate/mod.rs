//! `hqueue migrate`.

mod content;
mod fixtures;
mod history;
mod loader;
mod refusals;

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};

use hqueue_tests::postgres::Postgres;
use hqueue_tests::{Broker, Done, PATIENCE, run, wait};

use crate::cluster::{owners, setup};

fn words<'a>(data: &'a Path, url: &'a str) -> [&'a str; 5] {
    ["migrate", "--data", data.to_str().unwrap(), "--postgres", url]
}

/// Runs the command, and checks that it changes no file.
fn migrate(data: &Path, url: &str) -> Done {
    let before = checksums(data);
    let done = run(words(data, url), b"");
    assert_eq!(checksums(data), before);
    done
}

fn checksums(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let mut hasher = DefaultHasher::new();
        if path.is_dir() {
            all.extend(checksums(&path));
        } else {
            hasher.write(&fs::read(&path).unwrap());
        }
        all.insert(path, hasher.finish());
    }
    all
}

/// Returns once the queue `q` is online.
fn serve(url: &str) -> Broker {
    let broker = Broker::with(setup(url, "10s"));
    wait("the queue is online", PATIENCE, || owners(&broker, "q").is_some());
    broker
}

fn moved(data: &Path) -> Broker {
    let url = Postgres::shared_url();
    migrate(data, &url).text();
    serve(&url)
}
