//! How much memory and how many threads the operating system gives this process.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// The smaller of the cgroup limit and physical memory, in bytes. `None` where neither can be read, as on systems other than Linux.
pub fn available() -> Option<usize> {
    available_under(Path::new("/"))
}

/// The smaller of the cgroup's and the user's limit on threads.
pub fn thread_limit() -> usize {
    let of_user = getrlimit(Resource::Nproc).current.and_then(|limit| usize::try_from(limit).ok());
    cgroup_limit(Path::new("/"), "pids", &["pids.max"]).into_iter().chain(of_user).min().unwrap_or(usize::MAX)
}

fn available_under(root: &Path) -> Option<usize> {
    // Above `memory.high`, the kernel throttles the process almost to a stop.
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
    cgroup_limit(root, "memory", &files).into_iter().chain(physical(root)).min()
}

/// The lowest number in these files of a controller.
fn cgroup_limit(root: &Path, controller: &str, files: &[&str]) -> Option<usize> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    groups.lines().filter_map(|line| limit_of_group(root, line, controller, files)).min()
}

/// The limit for one line of `/proc/self/cgroup`, which is `id:controllers:path`. Version 2 lists no controllers.
fn limit_of_group(root: &Path, line: &str, controller: &str, files: &[&str]) -> Option<usize> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    let folder = controllers.split(',').find(|name| name.is_empty() || *name == controller)?;
    let mount = &root.join("sys/fs/cgroup").join(folder);
    // Every ancestor's limit applies. A container may see the host's path while its own group is mounted at the top.
    let paths = Path::new(group).ancestors().flat_map(|group| files.iter().map(move |file| mount.join(group).join(file)));
    paths.filter_map(|path| fs::read_to_string(path).ok()?.trim().parse().ok()).min()
}

fn physical(root: &Path) -> Option<usize> {
    let info = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let kib = info.lines().find_map(|line| line.strip_prefix("MemTotal:"))?.split_whitespace().next()?;
    kib.parse::<usize>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(groups: &str, limits: &[(&str, &str)]) -> Option<usize> {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("{text}\n")).unwrap();
        };
        write("proc/self/cgroup", groups);
        write("proc/meminfo", "MemTotal:       8 kB\nMemFree:       1 kB");
        limits.iter().for_each(|(path, limit)| write(&format!("sys/fs/cgroup/{path}"), limit));
        available_under(root.path())
    }

    #[test]
    fn the_tightest_cgroup_limit_applies() {
        assert_eq!(with("0::/", &[("memory.max", "500")]), Some(500));
        assert_eq!(with("0::/a", &[("a/memory.max", "500"), ("a/memory.high", "400"), ("memory.high", "max")]), Some(400));
        assert_eq!(
            with("0::/a/b/c", &[("a/memory.max", "300"), ("a/b/memory.max", "400"), ("a/b/c/memory.max", "max")]),
            Some(300)
        );
        assert_eq!(with("5:cpu:/\n4:memory:/docker/1f\n0::/", &[("memory/memory.limit_in_bytes", "700")]), Some(700));
    }

    #[test]
    fn physical_memory_applies_without_a_limit() {
        assert_eq!(with("0::/", &[("memory.max", "max")]), Some(8192));
        assert_eq!(with("4:memory:/", &[("memory/memory.limit_in_bytes", "9223372036854771712")]), Some(8192));
        assert_eq!(available_under(tempfile::tempdir().unwrap().path()), None);
    }
}
