//! A disk that reports that it is full only when a file is synced, as file systems with delayed allocation do.

use crate::fixture::{DAY_ONE, Node, decrypt, wait_until};
use kms_audit::{AuditLog, MemoryVolume, Priority, Volume, VolumeFile, WriterPorts};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const JOURNAL: &str = "audit-eu-west-1.journal";

/// A directory in which the next sync of a day's file can fail for lack of space.
#[derive(Clone, Debug)]
struct LateVolume {
    volume: MemoryVolume,
    is_full: Arc<AtomicBool>,
}

#[derive(Debug)]
struct LateFile {
    file: Box<dyn VolumeFile>,
    /// Set for a day's file.
    is_full: Option<Arc<AtomicBool>>,
}

impl LateVolume {
    fn file(&self, name: &str, file: Box<dyn VolumeFile>) -> Box<dyn VolumeFile> {
        Box::new(LateFile { file, is_full: name.ends_with(".jsonl").then(|| Arc::clone(&self.is_full)) })
    }
}

impl Volume for LateVolume {
    fn names(&self) -> io::Result<Vec<String>> {
        self.volume.names()
    }
    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        Ok(self.file(name, self.volume.open(name)?))
    }
    fn open_or_create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        Ok(self.file(name, self.volume.open_or_create(name)?))
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.volume.remove(name)
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.volume.rename(from, to)
    }
    fn free(&self) -> io::Result<u64> {
        self.volume.free()
    }
    fn sync_names(&self) -> io::Result<()> {
        self.volume.sync_names()
    }
}

impl VolumeFile for LateFile {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }
    fn set_length(&mut self, length: u64) -> io::Result<()> {
        self.file.set_length(length)
    }
    fn allocate(&mut self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }
    fn sync(&mut self) -> io::Result<()> {
        if self.is_full.as_ref().is_some_and(|is_full| is_full.swap(false, Ordering::SeqCst)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.sync()
    }
    fn try_lock(&mut self) -> io::Result<bool> {
        self.file.try_lock()
    }
}

#[test]
fn a_disk_that_is_full_at_a_sync_gets_the_space_of_the_journal() {
    let mut node = Node::new();
    // The head is stored often, and the day's file is synced before.
    node.options.interval = Duration::from_millis(10);
    let late = LateVolume { volume: node.volume.clone(), is_full: Arc::default() };
    let ports = WriterPorts { volume: Arc::new(late.clone()), ..node.ports() };
    let log = AuditLog::open(ports, node.log.clone(), &node.options).unwrap();
    let mut recorded = 0;
    let mut append = || recorded += u64::from(log.append(decrypt(recorded, DAY_ONE), Priority::Request).is_ok());
    append();
    assert!(node.volume.read(JOURNAL).is_some());
    late.is_full.store(true, Ordering::SeqCst);
    wait_until("the journal is removed", || {
        append();
        node.volume.read(JOURNAL).is_none()
    });
    // The log recovers without its journal, and has every acknowledged record.
    append();
    drop(log);
    assert!(node.verify().is_clean());
    assert_eq!(node.numbers(), (0..recorded).collect::<Vec<_>>());
}
