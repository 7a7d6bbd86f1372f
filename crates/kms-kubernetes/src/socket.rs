//! The Unix socket. Its mode is the only access control: every process that can connect can decrypt all Secrets.

use crate::PluginError;
use kms_files::files;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::net::{UnixListener, UnixSocket, UnixStream};

/// Connections that wait to be accepted.
const BACKLOG: u32 = 128;
/// Time between two checks of the socket's file.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// Returns the socket's path from a path, or from the API server's form `unix:///PATH`.
///
/// # Errors
/// Explains why the API server would not find a file with this name.
pub fn socket_path(name: PathBuf) -> Result<PathBuf, &'static str> {
    let text = name.to_string_lossy();
    let after_scheme = text.get(..5).filter(|scheme| scheme.eq_ignore_ascii_case("unix:")).map(|_| &text[5..]);
    let of_url = after_scheme.map(|rest| rest.strip_prefix("//").unwrap_or(rest));
    if of_url.map_or(&*text, |path| path.trim_start_matches('/')).starts_with('@') {
        return Err("every process could connect to an abstract socket and decrypt; name a file");
    }
    match of_url {
        Some(path) if path.starts_with('/') && !path.contains(['%', '?', '#']) => Ok(path.into()),
        None if !text.contains("://") => Ok(name.clone()),
        _ => Err("must be a path, or unix:///PATH with three slashes and without %, ? and #"),
    }
}

/// The file of a socket that this process has created. Dropping it removes the file, unless another one has its place.
///
/// Drop it before its listener. Only an open listener keeps successors away and the inode's number taken.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    inode: (u64, u64),
}

impl SocketFile {
    /// Creates a socket for its owner only. Replaces one that a killed plugin has left.
    pub(crate) async fn listen(path: &Path) -> Result<(UnixListener, Self), PluginError> {
        let listening = async {
            path.parent().map_or(Ok(()), files::create_private_directory)?;
            remove_stale(path).await?;
            let socket = UnixSocket::new_stream()?;
            socket.bind(path)?;
            let file = Self { path: path.to_owned(), inode: inode_of(path)? };
            // The socket refuses connections until `listen`, so none is made under the mode of the umask.
            fs::set_permissions(path, Permissions::from_mode(0o600))?;
            io::Result::Ok((socket.listen(BACKLOG)?, file))
        };
        listening.await.map_err(|error| PluginError::Listener(format!("cannot listen on {}: {error}", path.display())))
    }

    /// Waits until the path no longer leads to this socket.
    pub(crate) async fn lost(&self) -> PluginError {
        while self.is_present() {
            tokio::time::sleep(CHECK_PAUSE).await;
        }
        let path = self.path.display();
        PluginError::Listener(format!("the socket {path} was removed or replaced, so the API server cannot connect"))
    }

    fn is_present(&self) -> bool {
        inode_of(&self.path).is_ok_and(|inode| inode == self.inode)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if self.is_present() {
            // The next start replaces a file that remains.
            drop(fs::remove_file(&self.path));
        }
    }
}

fn inode_of(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_becomes_its_path_or_is_refused() {
        for name in ["/run/kms.sock", "unix:///run/kms.sock", "UNIX:/run/kms.sock"] {
            assert_eq!(socket_path(name.into()), Ok("/run/kms.sock".into()));
        }
        for name in ["kms.sock", "./@kms", "ünïx"] {
            assert_eq!(socket_path(name.into()), Ok(name.into()));
        }
        for name in ["@kms", "unix:///@kms", "unix://run/kms.sock", "unix:", "unix:///a%20b", "tcp://127.0.0.1:1"] {
            socket_path(name.into()).unwrap_err();
        }
    }

    #[tokio::test]
    async fn the_socket_of_a_successor_is_noticed_and_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("kms.sock");
        let (_listener, former) = SocketFile::listen(&path).await.unwrap();
        fs::remove_file(&path).unwrap();
        let (_listener, successor) = SocketFile::listen(&path).await.unwrap();
        assert!(!former.is_present());
        drop(former);
        assert!(successor.is_present());
    }
}
