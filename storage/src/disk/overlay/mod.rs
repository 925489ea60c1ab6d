//! A view of a directory that keeps all changes in memory, so that recovery can run on files that must stay as they are.

mod file;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use self::file::Content;
use super::{DirEntry, Disk, DiskDir, DiskFile, RealDisk};

/// The real files are only opened for reading, and nobody else may change them meanwhile.
#[derive(Debug)]
pub(crate) struct Overlay {
    path: PathBuf,
    root: Mutex<Directory>,
}

type Children = BTreeMap<OsString, Node>;

#[derive(Debug)]
enum Node {
    File(Arc<Content>),
    Directory(Directory),
}

#[derive(Debug, Default)]
struct Directory {
    /// The real directory, until it is first used. A volume can have unreadable ones, such as `lost+found`.
    unlisted: Option<PathBuf>,
    children: Children,
}

impl Directory {
    const fn over(path: PathBuf) -> Self {
        Self { unlisted: Some(path), children: Children::new() }
    }

    fn children(&mut self) -> io::Result<&mut Children> {
        if let Some(path) = &self.unlisted {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let node = match fs::metadata(entry.path()) {
                    Ok(found) if found.is_dir() => Node::Directory(Self::over(entry.path())),
                    Ok(found) => Node::File(Content::over(entry.path(), found.len())),
                    // A symbolic link without a target.
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    Err(error) => return Err(error),
                };
                self.children.insert(entry.file_name(), node);
            }
            self.unlisted = None;
        }
        Ok(&mut self.children)
    }
}

impl Overlay {
    pub(crate) fn new(path: &Path) -> Self {
        Self { path: path.to_owned(), root: Mutex::new(Directory::over(path.to_owned())) }
    }

    fn children<'a>(&self, root: &'a mut Directory, dir: &Path) -> io::Result<&'a mut Children> {
        let mut children = root.children()?;
        for name in dir.strip_prefix(&self.path).map_err(|_| ErrorKind::NotFound)? {
            children = match children.get_mut(name).ok_or(ErrorKind::NotFound)? {
                Node::Directory(directory) => directory.children()?,
                Node::File(_) => return Err(ErrorKind::NotADirectory.into()),
            };
        }
        Ok(children)
    }

    fn insert_new(&self, path: &Path, node: Node) -> io::Result<()> {
        let (dir, name) = split(path)?;
        let mut root = self.root.lock();
        let Entry::Vacant(entry) = self.children(&mut root, dir)?.entry(name.to_owned()) else {
            return Err(ErrorKind::AlreadyExists.into());
        };
        entry.insert(node);
        Ok(())
    }

    fn take(&self, root: &mut Directory, path: &Path) -> io::Result<Node> {
        let (dir, name) = split(path)?;
        Ok(self.children(root, dir)?.remove(name).ok_or(ErrorKind::NotFound)?)
    }
}

fn split(path: &Path) -> io::Result<(&Path, &OsStr)> {
    Ok(path.parent().zip(path.file_name()).ok_or(ErrorKind::NotFound)?)
}

impl Disk for Overlay {
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let content = Arc::<Content>::default();
        self.insert_new(path, Node::File(Arc::clone(&content)))?;
        content.open()
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let (dir, name) = split(path)?;
        match self.children(&mut self.root.lock(), dir)?.get(name).ok_or(ErrorKind::NotFound)? {
            Node::File(content) => content.open(),
            Node::Directory(_) => Err(ErrorKind::IsADirectory.into()),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (dir, name) = split(to)?;
        let mut root = self.root.lock();
        // A missing destination must not cost the file.
        self.children(&mut root, dir)?;
        let node = self.take(&mut root, from)?;
        self.children(&mut root, dir)?.insert(name.to_owned(), node);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.take(&mut self.root.lock(), path).map(drop)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let entry =
            |(name, node): (&OsString, &Node)| DirEntry { name: name.clone(), is_dir: matches!(node, Node::Directory(_)) };
        Ok(self.children(&mut self.root.lock(), dir)?.iter().map(entry).collect())
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        if self.path.starts_with(path) {
            return Ok(true);
        }
        let (dir, name) = split(path)?;
        match self.children(&mut self.root.lock(), dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            children => Ok(children?.contains_key(name)),
        }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        if self.exists(dir)? {
            return Ok(());
        }
        self.create_dir_all(split(dir)?.0)?;
        self.insert_new(dir, Node::Directory(Directory::default()))
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.take(&mut self.root.lock(), dir).map(drop)
    }

    fn open_dir(&self, _: &Path) -> io::Result<Arc<dyn DiskDir>> {
        Ok(Arc::new(NothingToSync))
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(file::MAX_NEW_BYTES)
    }

    fn boot_id(&self) -> Option<String> {
        RealDisk.boot_id()
    }

    fn native_path(&self, _: &Path) -> Option<PathBuf> {
        None
    }
}

#[derive(Debug)]
struct NothingToSync;

impl DiskDir for NothingToSync {
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use super::*;
    use crate::disk::{read_file, write_all_at};

    #[test]
    fn changes_are_read_back_and_never_reach_the_real_file() {
        let mut random = fastrand::Rng::with_seed(1);
        let dir = tempfile::tempdir().unwrap();
        let real = dir.path().join("real");
        let moved = dir.path().join("a/b/moved");
        let original: Vec<u8> = (0..15_000).map(|_| random.u8(..)).collect();
        fs::write(&real, &original).unwrap();
        for _ in 0..30 {
            let disk = Overlay::new(dir.path());
            let file = disk.open(&real).unwrap();
            disk.rename(&real, &moved).unwrap_err();
            disk.create_dir_all(moved.parent().unwrap()).unwrap();
            disk.rename(&real, &moved).unwrap();
            let mut model = original.clone();
            for _ in 0..10 {
                let start = random.usize(..20_000);
                if random.u8(..3) == 0 {
                    file.set_len(start as u64).unwrap();
                    model.resize(start, 0);
                } else {
                    let bytes = vec![random.u8(..3); random.usize(1..9000)];
                    write_all_at(&*file, &mut [IoSlice::new(&bytes)], start as u64).unwrap();
                    model.resize(model.len().max(start + bytes.len()), 0);
                    model[start..start + bytes.len()].copy_from_slice(&bytes);
                }
                assert_eq!(read_file(&disk, &moved, u64::MAX).unwrap(), model);
            }
            disk.remove_dir_all(&dir.path().join("a")).unwrap();
            assert_eq!(disk.list(dir.path()).unwrap(), []);
        }
        assert_eq!(fs::read(&real).unwrap(), original);
    }
}
