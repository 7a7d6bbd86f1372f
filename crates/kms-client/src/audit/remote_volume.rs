//! The audit directory of a running Region as a volume that can only be read. Verification reads it like a local one.

use super::evidence::next_part;
use crate::{Client, ClientError};
use kms_audit::{Segment, Volume, VolumeFile};
use kms_proto::cluster::v1::{AuditFilePart, ListAuditFilesRequest, ReadAuditFileRequest};
use kms_types::RegionName;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::Arc;
use tokio::runtime::Handle;
use tonic::{Code, Response, Streaming};

/// Bytes that are kept before the position of a read. The reader of compressed days steps back by up to 8 KiB.
const KEPT_BYTES: u64 = 64 * 1024;

/// More than the longest header of a compressed day.
const HEADER_BYTES: u64 = 128 * 1024;

/// Gets the name of a file that is being fetched, the position in it, and its length.
pub type Progress = Arc<dyn Fn(&str, u64, u64) + Send + Sync>;

/// A Region's audit directory. Only a thread outside the runtime may read it.
#[derive(Clone)]
pub(super) struct RemoteVolume {
    client: Client,
    region: RegionName,
    runtime: Handle,
    progress: Progress,
    /// The files, as the Region has listed them once.
    names: Arc<BTreeSet<String>>,
}

impl fmt::Debug for RemoteVolume {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemoteVolume").field("region", &self.region).finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct RemoteFile {
    volume: RemoteVolume,
    name: String,
    /// The length when the file was opened. The open segment grows.
    length: u64,
    window: Mutex<Window>,
}

/// The received bytes that are still needed, and the stream with those after them.
#[derive(Debug)]
struct Window {
    start: u64,
    bytes: Vec<u8>,
    parts: Streaming<AuditFilePart>,
}

impl RemoteVolume {
    /// Lists a Region's files.
    ///
    /// # Errors
    /// Fails when the Region does not answer.
    pub(super) fn list(client: &Client, region: &RegionName, runtime: &Handle, progress: Progress) -> io::Result<Self> {
        let listed = runtime.block_on(async {
            client.ask(region, client.audit(region)?.list_audit_files(ListAuditFilesRequest {})).await
        });
        let names = Arc::new(listed.map_err(io::Error::other)?.names.into_iter().collect());
        Ok(Self { client: client.clone(), region: region.clone(), runtime: runtime.clone(), progress, names })
    }

    /// Starts a stream at `offset`, and returns it with the length of the file.
    async fn window(&self, name: &str, offset: u64) -> io::Result<(Window, u64)> {
        let Self { client, region, .. } = self;
        let mut audit = client.audit(region).map_err(io::Error::other)?;
        let call = async {
            match audit.read_audit_file(ReadAuditFileRequest { name: name.to_owned(), offset }).await {
                Err(status) if status.code() == Code::NotFound => Ok(Response::new(None)),
                other => other.map(|response| response.map(Some)),
            }
        };
        let mut parts = client.ask(region, call).await.map_err(io::Error::other)?.ok_or_else(|| self.missing(name))?;
        let first =
            next_part(client, region, &mut parts).await.map_err(io::Error::other)?.ok_or_else(|| self.ended())?;
        Ok((Window { start: offset, bytes: first.content, parts }, first.length))
    }

    fn missing(&self, name: &str) -> io::Error {
        io::Error::new(io::ErrorKind::NotFound, format!("Region {} has no file {name} now", self.region))
    }

    fn ended(&self) -> io::Error {
        io::Error::other(ClientError::unavailable(format!("Region {} has ended the stream", self.region)))
    }
}

impl Window {
    fn end(&self) -> u64 {
        self.start.saturating_add(self.bytes.len() as u64)
    }

    /// Returns the position in `bytes` of an offset in the file.
    fn position(&self, offset: u64) -> usize {
        usize::try_from(offset.saturating_sub(self.start)).unwrap_or(usize::MAX).min(self.bytes.len())
    }
}

impl RemoteFile {
    /// Moves the window until it has the bytes from `offset` to `end`.
    async fn receive(&self, window: &mut Window, offset: u64, end: u64) -> io::Result<()> {
        let RemoteVolume { client, region, progress, .. } = &self.volume;
        let mut is_new = !(window.start..=window.end()).contains(&offset);
        if is_new {
            *window = self.volume.window(&self.name, offset).await?.0;
        }
        while window.end() < end {
            let passed = window.position(offset.saturating_sub(KEPT_BYTES));
            window.bytes.drain(..passed);
            window.start += passed as u64;
            match next_part(client, region, &mut window.parts).await.map_err(io::Error::other)? {
                Some(part) if !part.content.is_empty() => {
                    window.bytes.extend(part.content);
                    progress(&self.name, window.end(), self.length);
                    is_new = false;
                }
                // The Region ends a stream that is not read for a while, as when the logs of several Regions are merged.
                None if !is_new => {
                    let (rest, _) = self.volume.window(&self.name, window.end()).await?;
                    window.bytes.extend(rest.bytes);
                    (window.parts, is_new) = (rest.parts, true);
                }
                Some(_) | None => return Err(self.volume.ended()),
            }
        }
        Ok(())
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Volume for RemoteVolume {
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.names.iter().cloned().collect())
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        // The Region records every call, so it is not asked in vain. A listed segment may have been compressed since, and
        // the notes may be new.
        let plain = name.split_inclusive(".jsonl").next().unwrap_or(name);
        if Segment::of_file(name).is_some() && !self.names.contains(name) && !self.names.contains(plain) {
            return Err(self.missing(name));
        }
        let (window, length) = self.runtime.block_on(self.window(name, 0))?;
        let file = RemoteFile { volume: self.clone(), name: name.to_owned(), length, window: Mutex::new(window) };
        // Receives the header of a compressed day now, because its reader takes any error there for damage.
        self.runtime.block_on(file.receive(&mut file.window.lock(), 0, length.min(HEADER_BYTES)))?;
        Ok(Box::new(file))
    }

    fn open_or_create(&self, _: &str) -> io::Result<Box<dyn VolumeFile>> {
        read_only()
    }

    fn remove(&self, _: &str) -> io::Result<()> {
        read_only()
    }

    fn rename(&self, _: &str, _: &str) -> io::Result<()> {
        read_only()
    }

    fn free(&self) -> io::Result<u64> {
        read_only()
    }

    fn sync_names(&self) -> io::Result<()> {
        read_only()
    }

    // A Region serves few reads at a time, and a mirror and a console need some of them.
    fn parallel_reads(&self) -> usize {
        1
    }
}

impl VolumeFile for RemoteFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let end = offset.saturating_add(buffer.len() as u64).min(self.length);
        if offset >= end {
            return Ok(0);
        }
        let mut window = self.window.lock();
        self.volume.runtime.block_on(self.receive(&mut window, offset, end))?;
        let mut bytes = window.bytes.get(window.position(offset)..window.position(end)).unwrap_or_default();
        io::Read::read(&mut bytes, buffer)
    }

    fn write_at(&mut self, _: &[u8], _: u64) -> io::Result<()> {
        read_only()
    }

    fn set_length(&mut self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn allocate(&mut self, _: u64) -> io::Result<()> {
        read_only()
    }

    fn sync(&mut self) -> io::Result<()> {
        read_only()
    }

    fn try_lock(&mut self) -> io::Result<bool> {
        read_only()
    }
}
