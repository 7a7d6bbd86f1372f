//! The Unix socket. Its mode is the only access control: every process that can connect can decrypt all Secrets.

use crate::PluginError;
use kms_files::files;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use tokio::net::{UnixListener, UnixSocket, UnixStream};

/// Connections that wait to be accepted.
const BACKLOG: u32 = 128;

/// The file of a socket that this process has created. Dropping it removes the file.
#[derive(Debug)]
pub(crate) struct SocketFile(PathBuf);

impl SocketFile {
    /// Creates a socket for its owner only. Replaces one that a killed plugin has left.
    pub(crate) async fn listen(path: &Path) -> Result<(Self, UnixListener), PluginError> {
        let listening = async {
            path.parent().map_or(Ok(()), files::create_private_directory)?;
            remove_stale(path).await?;
            let socket = UnixSocket::new_stream()?;
            socket.bind(path)?;
            let file = Self(path.to_owned());
            // The socket refuses connections until `listen`, so none is made under the mode of the umask.
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
            io::Result::Ok((file, socket.listen(BACKLOG)?))
        };
        listening.await.map_err(|error| PluginError::Listener(format!("cannot listen on {}: {error}", path.display())))
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The next start replaces a file that remains.
        drop(fs::remove_file(&self.0));
    }
}

async fn remove_stale(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
        Ok(found) if found.file_type().is_socket() => {}
        Ok(_) => return Err(io::Error::other("the file exists and is not a socket")),
    }
    match UnixStream::connect(path).await {
        Ok(_) => Err(io::Error::other("another process listens there")),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) => Err(error),
    }
}
