//! Notices when the path of a reloadable file leads to another file.
//!
//! Kubernetes updates a mounted Secret by replacing one symbolic link, so all of its files change together. A file that
//! is rewritten in place may be incomplete, or newer than its key, so it waits for SIGHUP.

use crate::config::NodeConfig;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The paths of the reloadable files, each with the file to which it led.
#[derive(Clone, Debug, Default)]
pub(super) struct Links(BTreeMap<PathBuf, Option<PathBuf>>);

impl Links {
    /// Returns the links of `node_toml` and of the files that it names. Known paths keep their recorded targets.
    pub(super) fn of(&self, node_toml: Option<&Path>, config: &NodeConfig) -> Self {
        let NodeConfig { tls, api_tls, xks, principals_file, oidc_issuers, .. } = config;
        let of_api = api_tls.iter().chain(xks.iter().flat_map(|xks| &xks.tls)).flat_map(|api| [&api.cert, &api.key]);
        let of_api = of_api.chain(xks.iter().flat_map(|xks| &xks.clients).map(|clients| &clients.authorities));
        let of_issuers = oidc_issuers.iter().flat_map(|issuer| issuer.keys.iter());
        let authorities = oidc_issuers.iter().flat_map(|issuer| issuer.fetch.iter().map(|fetch| &fetch.authorities));
        let named = [&tls.ca, &tls.cert, &tls.key, principals_file].into_iter().chain(of_api);
        let paths = named.chain(of_issuers).chain(authorities).map(PathBuf::as_path).chain(node_toml);
        let target = |path: &Path| self.0.get(path).cloned().unwrap_or_else(|| path.canonicalize().ok());
        Self(paths.map(|path| (path.to_owned(), target(path))).collect())
    }

    /// Follows every path again, and returns whether one leads to another file. A missing file is no change.
    pub(super) fn follow(&mut self) -> bool {
        let mut has_changed = false;
        for (path, target) in &mut self.0 {
            let Ok(now) = path.canonicalize() else { continue };
            has_changed |= target.as_ref() != Some(&now);
            *target = Some(now);
        }
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::fs::symlink;

    #[test]
    fn only_a_new_target_is_a_change() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let point_to = |name: &str| {
            symlink(name, at("new")).unwrap();
            fs::rename(at("new"), at("node.pem")).unwrap();
        };
        for name in ["first", "second"] {
            fs::write(at(name), name).unwrap();
        }
        point_to("first");
        let mut links = Links([(at("node.pem"), at("first").canonicalize().ok())].into());
        fs::write(at("first"), "half of a certificate").unwrap();
        assert!(!links.follow());
        point_to("missing");
        assert!(!links.follow());
        point_to("second");
        assert_eq!([links.follow(), links.follow()], [true, false]);
    }
}
