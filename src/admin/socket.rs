//! The admin socket: `admin.sock` in the data directory. It serves the routes of the admin port, with all rights, to
//! the node's own user and to root. This gives an operator access to a cluster that has no users yet.

use std::fs;
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use rondo_storage::{Keyring, disk_number, read_topology};
use rustix::fs::{Mode, fchmod};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, connect, listen, socket_with};

use crate::limits::HTTP_BACKLOG;

const NAME: &str = "admin.sock";

/// The socket file, which is removed on drop.
#[derive(Debug)]
pub(crate) struct AdminSocket {
    path: PathBuf,
    /// The device and inode of the socket file, used to detect whether another process has replaced it.
    file: (u64, u64),
}

/// The reason why the admin socket could not be opened.
#[derive(Debug, thiserror::Error)]
enum SocketError {
    #[error("another process is listening on the admin socket: is this node already running?")]
    InUse,
    #[error("the admin socket's path is taken by a file that is not a socket: remove that file")]
    OtherFile,
    #[error("the path is too long for a socket: choose a data directory with a shorter path")]
    TooLong,
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl AdminSocket {
    /// Listens in the data directory, which is created if it is absent. On failure, logs the reason and returns `None`:
    /// the node runs without the socket.
    pub(crate) fn open(data: &Path, keyring: &Keyring) -> Option<(UnixListener, AdminSocket)> {
        // If the data directory is unusable, return silently: the node's startup reports the reason.
        if !is_fit(data, keyring) {
            return None;
        }
        let path = data.join(NAME);
        let opened = listen_at(&path).and_then(|listener| Ok((listener, AdminSocket::at(path.clone())?)));
        let opened =
            opened.inspect_err(|why| tracing::warn!(path = %path.display(), %why, "cannot open the admin socket"));
        opened.ok()
    }

    fn at(path: PathBuf) -> Result<AdminSocket, SocketError> {
        let metadata = fs::symlink_metadata(&path)?;
        Ok(AdminSocket { path, file: (metadata.dev(), metadata.ino()) })
    }
}

impl Drop for AdminSocket {
    fn drop(&mut self) {
        let is_own = |metadata: fs::Metadata| (metadata.dev(), metadata.ino()) == self.file;
        if fs::symlink_metadata(&self.path).is_ok_and(is_own) {
            // If the file remains, the next start replaces it.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// True if a node can start in the data directory `data`. A new directory is unusable if it contains unrelated files.
/// As a side effect, assigns a new directory its random ID, ahead of the node's startup.
fn is_fit(data: &Path, keyring: &Keyring) -> bool {
    match read_topology(data, keyring) {
        Ok(Some(_)) => true,
        Ok(None) => getrandom::u64().is_ok_and(|drawn| disk_number(data, drawn.max(1)).is_ok()),
        Err(_) => false,
    }
}

fn listen_at(path: &Path) -> Result<UnixListener, SocketError> {
    let address = SocketAddrUnix::new(path).map_err(|error| match error {
        Errno::NAMETOOLONG => SocketError::TooLong,
        error => SocketError::Io(error.into()),
    })?;
    let new =
        || socket_with(AddressFamily::UNIX, SocketType::STREAM, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None);
    let socket = new().map_err(io::Error::from)?;
    // Set the permissions before `bind`, which copies them to the socket file. Other users then have no window in which
    // to connect.
    fchmod(&socket, Mode::RUSR | Mode::WUSR).map_err(io::Error::from)?;
    let bound = bind(&socket, &address).or_else(|error| {
        if error != Errno::ADDRINUSE {
            return Err(SocketError::Io(error.into()));
        }
        if !fs::symlink_metadata(path)?.file_type().is_socket() {
            return Err(SocketError::OtherFile);
        }
        match connect(&new().map_err(io::Error::from)?, &address) {
            Err(Errno::CONNREFUSED) => {}
            // `EAGAIN` means a full backlog, so a process is listening in that case too.
            Ok(()) | Err(Errno::AGAIN) => return Err(SocketError::InUse),
            Err(error) => return Err(SocketError::Io(error.into())),
        }
        fs::remove_file(path)?;
        bind(&socket, &address).map_err(|error| SocketError::Io(error.into()))
    });
    bound?;
    listen(&socket, HTTP_BACKLOG).map_err(io::Error::from)?;
    Ok(UnixListener::from(socket))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::net::UnixStream;

    #[test]
    fn only_the_owner_may_connect_and_a_file_of_a_dead_process_is_replaced() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(NAME);
        // Dropping the listener leaves its file behind, as a killed process does.
        drop(UnixListener::bind(&path).expect("a socket"));
        let listener = listen_at(&path).expect("nobody answers");
        assert_eq!(fs::metadata(&path).expect("it is there").permissions().mode() & 0o7777, 0o600);
        assert!(UnixStream::connect(&path).is_ok());
        assert!(matches!(listen_at(&path), Err(SocketError::InUse)));
        assert!(UnixStream::connect(&path).is_ok());
        let socket = AdminSocket::at(path.clone()).expect("it is there");
        drop((listener, socket));
        assert!(!path.exists());
    }

    #[test]
    fn other_files_stay_and_long_paths_are_named() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join(NAME);
        fs::write(&path, "notes").expect("written");
        assert!(matches!(listen_at(&path), Err(SocketError::OtherFile)));
        assert_eq!(fs::read_to_string(&path).expect("it is there"), "notes");
        assert!(matches!(listen_at(&directory.path().join("x".repeat(120))), Err(SocketError::TooLong)));
    }
}
