//! Places that the process environment names. Settings from it are in `variables.rs`.

use std::path::{Path, PathBuf};

/// Returns the directory of the files by which the command line finds running development clusters: `meridian` under
/// `$XDG_RUNTIME_DIR`, or `/tmp/meridian-<uid>` where there is none.
pub fn runtime_directory() -> PathBuf {
    match std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from) {
        Some(directory) if directory.is_absolute() && directory.is_dir() => directory.join("meridian"),
        Some(_) | None => PathBuf::from(format!("/tmp/meridian-{}", rustix::process::getuid().as_raw())),
    }
}

/// Returns the directory with this service's credentials from systemd, if there is one.
pub(crate) fn credentials_directory() -> Option<PathBuf> {
    std::env::var_os("CREDENTIALS_DIRECTORY").map(PathBuf::from).filter(|directory| directory.is_absolute())
}

/// Returns the directories in which systemd looks for units, in the order of their precedence.
pub(super) fn unit_directories() -> Vec<PathBuf> {
    let usual = ["/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib"].map(|it| Path::new(it).join("systemd/system"));
    std::env::var_os("SYSTEMD_UNIT_PATH").map_or_else(|| usual.into(), |paths| std::env::split_paths(&paths).collect())
}

/// Returns the directory that systemd gives this service for cached files, if there is one.
pub(super) fn cache_directory() -> Option<PathBuf> {
    std::env::var_os("CACHE_DIRECTORY").map(PathBuf::from).filter(|directory| directory.is_absolute())
}

/// Returns whether a file is a credential from systemd.
pub(super) fn is_credential(path: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().ok();
    match (credentials_directory().as_deref().and_then(real), path.parent().and_then(real)) {
        (Some(directory), Some(parent)) => parent == directory,
        _ => false,
    }
}

/// Returns the file with the authorities that this machine trusts: `$SSL_CERT_FILE`, or its distribution's bundle.
pub fn system_authorities() -> PathBuf {
    const DEBIAN: &str = "/etc/ssl/certs/ca-certificates.crt";
    const BUNDLES: [&str; 4] =
        [DEBIAN, "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"];
    let bundle = || BUNDLES.into_iter().find(|file| Path::new(file).exists()).unwrap_or(DEBIAN).into();
    std::env::var_os("SSL_CERT_FILE").map_or_else(bundle, PathBuf::from)
}
