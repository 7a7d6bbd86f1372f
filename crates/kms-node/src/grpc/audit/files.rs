//! Sends the log's files as they are, so that the operator's command can verify them itself.

use super::reader::{DEADLINE, off_thread};
use kms_audit::{DiskVolume, RECORD_BYTES_MAX, Volume as _, VolumeFile, is_verified_file};
use kms_proto::cluster::v1::AuditFilePart;
use kms_types::RegionName;
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;
use tonic::Status;

/// Most bytes in one message.
const PART_BYTES: usize = 256 * 1024;

/// What a stream carries.
#[derive(Debug)]
pub(super) enum Content {
    /// A file, up to this length.
    File(Arc<dyn VolumeFile>, u64),
    Text(String),
}

/// Lists the files that callers may read, in ascending order.
pub(super) async fn names(volume: DiskVolume, region: RegionName) -> Result<Vec<String>, Status> {
    let mut names = off_thread(move || volume.names()).await.map_err(|error| unreadable(&error))?;
    names.retain(|name| is_verified_file(&region, name));
    names.sort();
    Ok(names)
}

impl Content {
    /// Opens one of the files that [`names`] lists.
    pub(super) async fn open(volume: DiskVolume, region: RegionName, name: String) -> Result<Self, Status> {
        if !is_verified_file(&region, &name) {
            return Err(unreadable(&io::ErrorKind::NotFound.into()));
        }
        let open = move || {
            let file = volume.open(&name)?;
            // The names of segments sort in the order of the chain.
            let is_plain = |name: &String| name.ends_with(".jsonl") && is_verified_file(&region, name);
            let is_written = is_plain(&name) && !volume.names()?.iter().any(|other| is_plain(other) && *other > name);
            let length = if is_written { complete_length(&*file)? } else { file.length()? };
            Ok(Self::File(file.into(), length))
        };
        off_thread(open).await.map_err(|error| unreadable(&error))
    }

    /// Sends the length, and then the bytes from `offset` on as fast as the caller takes them.
    pub(super) async fn send(self, mut offset: u64, parts: mpsc::Sender<Result<AuditFilePart, Status>>) {
        let length = match &self {
            Self::File(_, length) => *length,
            Self::Text(text) => text.len() as u64,
        };
        let mut next = Ok(Vec::new());
        loop {
            let is_last = next.is_err() || offset >= length;
            let part = next.map(|content| AuditFilePart { length, content }).map_err(|error| unreadable(&error));
            if parts.send_timeout(part, DEADLINE).await.is_err() || is_last {
                return;
            }
            let count = usize::try_from(length - offset).unwrap_or(usize::MAX).min(PART_BYTES);
            next = self.read(offset, count).await;
            offset += count as u64;
        }
    }

    async fn read(&self, offset: u64, count: usize) -> io::Result<Vec<u8>> {
        match self {
            Self::File(file, _) => {
                let file = Arc::clone(file);
                off_thread(move || read_exactly(&*file, offset, count)).await
            }
            Self::Text(text) => {
                let rest = text.as_bytes().get(usize::try_from(offset).map_err(io::Error::other)?..);
                Ok(rest.and_then(|rest| rest.get(..count)).ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
            }
        }
    }
}

/// Returns the length of a segment without the record that is being written, which would be reported as unfinished.
fn complete_length(file: &dyn VolumeFile) -> io::Result<u64> {
    let length = file.length()?;
    let count = usize::try_from(length).unwrap_or(usize::MAX).min(RECORD_BYTES_MAX);
    let end = read_exactly(file, length - count as u64, count)?;
    let unfinished = end.iter().rev().take_while(|byte| **byte != b'\n').count();
    // A line that is longer than any record is not being written.
    Ok(if unfinished < RECORD_BYTES_MAX { length - unfinished as u64 } else { length })
}

fn read_exactly(file: &dyn VolumeFile, offset: u64, count: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    if file.read_at(&mut bytes, offset)? < count { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
}

fn unreadable(error: &io::Error) -> Status {
    if error.kind() == io::ErrorKind::NotFound {
        return Status::not_found("the audit log has no such file; it may have been compressed or archived just now");
    }
    tracing::warn!(%error, "the audit log could not be read for an operator");
    Status::internal(format!("the audit log cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kms_audit::MemoryVolume;

    #[test]
    fn a_record_that_is_being_written_is_left_out() {
        let endless = "x".repeat(RECORD_BYTES_MAX);
        for (content, length) in [("", 0), ("a", 0), ("a\n", 2), ("a\nbc", 2), (&endless, endless.len())] {
            let volume = MemoryVolume::new();
            volume.put("day", content.as_bytes());
            assert_eq!(complete_length(&*volume.open("day").unwrap()).unwrap(), length as u64);
        }
    }
}
