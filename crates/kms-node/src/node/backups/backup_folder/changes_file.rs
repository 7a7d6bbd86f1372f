//! The thread that appends to a file of changes. `kms_backup` describes the format.

use kms_backup::Position;
use kms_files::files::NewFile;
use kms_files::uncached;
use parking_lot::Mutex;
use std::cmp::Ordering;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

/// At most an append and the positions before and after it wait for the thread.
const REQUESTS_MAX: usize = 4;

/// Where the last write that the thread has begun ends. `None` once it may append nothing more.
type WrittenUpTo = Arc<Mutex<Option<u64>>>;

enum Request {
    Append(Vec<u8>),
    Stored { batches: u64 },
}

/// The handle on the thread of one file. Dropping it ends the thread.
#[derive(Debug)]
pub(super) struct Appender {
    requests: SyncSender<Request>,
    results: Receiver<io::Result<()>>,
    written_up_to: WrittenUpTo,
}

impl Appender {
    /// Creates a file that begins with a position and `start`. Blocks for as long as the volume does.
    pub(super) fn create(path: &Path, batches: u64, start: &[u8]) -> io::Result<Self> {
        let length = Position::BYTES + start.len() as u64;
        let mut new = NewFile::create_checked(path)?;
        new.write(&[&Position { batches, intact: length }.encode(), start].concat())?;
        new.finish()?;

        let written_up_to = Arc::new(Mutex::new(Some(length)));
        let file = OpenFile {
            file: File::options().read(true).write(true).open(path)?,
            path: path.to_owned(),
            length,
            written_up_to: Arc::clone(&written_up_to),
            is_synced: true,
        };
        Self::start(file, written_up_to)
    }

    fn start(mut file: impl Volume, written_up_to: WrittenUpTo) -> io::Result<Self> {
        let ((requests, queue), (answers, results)) = (sync_channel(REQUESTS_MAX), sync_channel(1));
        std::thread::Builder::new().name("backup-appender".into()).spawn(move || {
            for request in queue {
                let (result, is_awaited) = match request {
                    Request::Append(bytes) => (file.append(&bytes), true),
                    Request::Stored { batches } => (file.stored(batches), false),
                };
                // The next append gets the error of a position.
                let has_failed = result.is_err();
                let is_abandoned = (is_awaited || has_failed) && answers.send(result).is_err();
                if has_failed || is_abandoned {
                    return;
                }
            }
        })?;
        Ok(Self { requests, results, written_up_to })
    }

    /// Appends bytes, syncs them, and checks that the file is still in the folder. Do not call it again after an error.
    pub(super) fn append(&self, bytes: Vec<u8>, deadline: Duration) -> io::Result<()> {
        // If this fails, the thread has left an error or hangs.
        let _sent = self.requests.try_send(Request::Append(bytes));
        self.results.recv_timeout(deadline).unwrap_or_else(|error| match error {
            RecvTimeoutError::Timeout => Err(no_response(deadline)),
            RecvTimeoutError::Disconnected => Err(io::Error::other("the thread that writes the file has ended")),
        })
    }

    /// Records that the store has everything that was appended. Does not wait.
    pub(super) fn stored(&self, batches: u64) {
        // If this fails, so does the next append.
        let _sent = self.requests.try_send(Request::Stored { batches });
    }

    /// Returns the greatest length that this node can have given the file, also if the thread hangs and continues later.
    pub(super) fn close(self) -> u64 {
        self.written_up_to.lock().take().unwrap_or_default()
    }
}

/// Returns the error for a volume that hangs.
pub(super) fn no_response(deadline: Duration) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("the volume has not responded for {} ms", deadline.as_millis()))
}

/// The operations that may hang.
trait Volume: Send + 'static {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;
    fn stored(&mut self, batches: u64) -> io::Result<()>;
}

struct OpenFile {
    file: File,
    path: PathBuf,
    length: u64,
    written_up_to: WrittenUpTo,
    is_synced: bool,
}

impl OpenFile {
    /// Asks the volume whether the file ends where this node has left it.
    ///
    /// A snapshot may lie between this check and a write. The write then repeats bytes that the file has already.
    fn check_length(&self) -> io::Result<()> {
        match uncached::length(&self.file)?.cmp(&self.length) {
            Ordering::Equal => Ok(()),
            Ordering::Greater => Err(io::Error::other(
                "the file of changes has grown without this node, as after a return to a snapshot",
            )),
            // A write behind its end would leave a hole, and hide that it has gone back.
            Ordering::Less => Err(changed()),
        }
    }

    /// An open file accepts writes after it has been deleted, or another volume has been mounted over its folder.
    fn check_name(&self) -> io::Result<()> {
        let open = self.file.metadata()?;
        let named = File::open(&self.path)?.metadata()?;
        if (open.dev(), open.ino(), self.length) != (named.dev(), named.ino(), named.len()) {
            return Err(changed());
        }
        Ok(())
    }

    fn write_at_end(&mut self, bytes: &[u8]) -> io::Result<()> {
        let end = self.length + bytes.len() as u64;
        match self.written_up_to.lock().as_mut() {
            Some(written_up_to) => *written_up_to = end,
            None => return Err(io::Error::other("the file of changes is closed")),
        }

        self.file.write_all_at(bytes, self.length)?;
        self.length = end;
        self.is_synced = false;
        Ok(())
    }
}

fn changed() -> io::Error {
    io::Error::other("the file of changes was replaced or changed by another program")
}

impl Volume for OpenFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.check_length()?;
        if !bytes.is_empty() {
            self.write_at_end(bytes)?;
        }
        if !std::mem::replace(&mut self.is_synced, true) {
            self.file.sync_data()?;
        }
        self.check_name()
    }

    fn stored(&mut self, batches: u64) -> io::Result<()> {
        // After a snapshot, this position would replace a later one.
        self.check_length()?;
        self.is_synced = false;
        self.file.write_all_at(&Position { batches, intact: self.length }.encode(), 0)?;

        // This also makes an NFS client send the position now. A snapshot would keep an unsent one, and send it after its return.
        self.check_length()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENT: Duration = Duration::from_secs(60);

    #[test]
    fn a_file_has_its_position_and_what_was_appended() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("changes");
        let appender = Appender::create(&path, 1, b"start").unwrap();
        appender.append(b"one".to_vec(), PATIENT).unwrap();
        appender.stored(258);
        appender.append(Vec::new(), PATIENT).unwrap();
        // Frozen: these bytes are in folders in the field.
        let bytes = std::fs::read(&path).unwrap();
        assert_eq!(bytes, b"MRDC\x01\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x1dstartone");
        assert_eq!(Position::read(&mut bytes.as_slice()).unwrap(), Position { batches: 258, intact: 29 });

        std::fs::remove_file(&path).unwrap();
        assert_eq!(appender.append(b"two".to_vec(), PATIENT).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn nothing_is_appended_to_a_file_that_has_gone_back() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("changes");
        let appender = Appender::create(&path, 1, b"start").unwrap();
        let earlier = std::fs::read(&path).unwrap();
        appender.append(b"one".to_vec(), PATIENT).unwrap();
        std::fs::write(&path, &earlier).unwrap();
        appender.append(b"two".to_vec(), PATIENT).unwrap_err();
        assert_eq!(std::fs::read(&path).unwrap(), earlier);
    }

    #[test]
    fn neither_a_record_nor_a_position_overwrites_a_file_that_has_grown() {
        let directory = tempfile::tempdir().unwrap();
        for has_position_pending in [false, true] {
            let path = directory.path().join(has_position_pending.to_string());
            let appender = Appender::create(&path, 1, b"start").unwrap();
            let later = [Position { batches: 9, intact: 31 }.encode().as_slice(), b"startlater"].concat();
            std::fs::write(&path, &later).unwrap();

            if has_position_pending {
                appender.stored(2);
            }
            assert!(appender.append(b"two".to_vec(), PATIENT).unwrap_err().to_string().contains("has grown"));
            assert_eq!(appender.close(), Position::BYTES + 5);
            assert_eq!(std::fs::read(&path).unwrap(), later);
        }
    }

    #[test]
    fn a_thread_that_continues_after_the_file_was_closed_appends_nothing() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let written_up_to = Arc::new(Mutex::new(Some(0)));
        let mut file = OpenFile {
            file: named.reopen().unwrap(),
            path: named.path().to_owned(),
            length: 0,
            written_up_to: Arc::clone(&written_up_to),
            is_synced: true,
        };
        file.append(b"one").unwrap();

        assert_eq!(written_up_to.lock().take(), Some(3));
        file.append(b"two").unwrap_err();
        assert_eq!(std::fs::read(named.path()).unwrap(), b"one");
    }

    struct Hanging(Receiver<()>);

    impl Volume for Hanging {
        fn append(&mut self, _: &[u8]) -> io::Result<()> {
            self.0.recv().map_err(io::Error::other)
        }

        fn stored(&mut self, _: u64) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn an_append_to_a_hanging_volume_ends_at_its_deadline() {
        let (_release, released) = sync_channel(1);
        let appender = Appender::start(Hanging(released), WrittenUpTo::default()).unwrap();
        let error = appender.append(vec![1], Duration::from_millis(10)).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
