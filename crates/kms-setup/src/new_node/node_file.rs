//! The `node.toml` of a new node: what the Region's former file had, the cluster's settings, and the command's options.

use super::inherited::Inherited;
use crate::api_names::api_url;
use crate::node_directory::{CONTAINER_DATA_DIR, NODE_TOML, ROOT_KEY, SYSTEMD_DATA_DIR, write_unit};
use crate::{configuration_error, standby};
use anyhow::Context as _;
use kms_core::orders::host_and_port;
use kms_crypto::BackupRecipient;
use kms_files::{files, text_file};
use kms_node::config::{Peer, Setting, Settings, file_names, https_host_and_port, raft_timing_ms, with_peers};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use toml::{Table, Value};

/// Keys that identify a node and its certificate. A former file never gives them.
const IDENTITY: [&str; 7] = ["region", "partition", "cluster_id", "node_id", "bootstrap", "tls", "peer"];
/// The key that names the recipient of the backup folder.
const RECIPIENT: &str = "backup.recipient";
/// The key with the URL under which clients reach the API.
const API_URL: &str = "api.url";
/// The extensions of certificates and public keys.
const PUBLIC_EXTENSIONS: [&str; 5] = ["crt", "json", "jwks", "pem", "pub"];
/// Addresses to listen on. On another host only their ports stay.
const LISTENERS: [&str; 3] = ["api.listen", "grpc.listen", "ops.listen"];

/// Options for a node on a real machine. Each takes precedence over the Region's former `node.toml`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeOptions {
    /// Port of the AWS KMS API.
    pub api_port: Option<u16>,
    /// Port of the gRPC services.
    pub grpc_port: Option<u16>,
    /// Port of metrics and health.
    pub ops_port: Option<u16>,
    /// One-way latency between Regions, in milliseconds.
    pub latency: Option<u64>,
    /// Whether the node runs as a systemd service.
    pub systemd: bool,
    /// Whether the node runs in the container image.
    pub containers: bool,
    /// Whether Pacemaker moves the node between machines.
    pub standby: bool,
}

impl NodeOptions {
    /// Returns the options that do not change the node's address.
    #[must_use]
    pub const fn without_grpc_port(self) -> Self {
        Self { grpc_port: None, ..self }
    }
}

/// A `node.toml` that is being put together.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct NodeFile {
    /// Where its relative paths start.
    directory: PathBuf,
    table: Table,
    /// Names and contents of the public files that are to be written beside it.
    files: Vec<(String, String)>,
}

impl NodeFile {
    /// Reads the file in a directory; `None` if there is none.
    ///
    /// # Errors
    /// Fails when the file is not TOML, because its settings would be lost.
    pub(super) fn read(directory: &Path) -> anyhow::Result<Option<Self>> {
        let path = directory.join(NODE_TOML);
        if !path.exists() {
            return Ok(None);
        }
        let wrong = |fault: String| configuration_error(format!("{}: {fault}; correct or remove it", path.display()));
        let text = text_file::read(&path).map_err(|fault| wrong(fault.to_string()))?;
        Ok(Some(Self::parse(&text, directory).map_err(|fault| wrong(fault.to_string()))?))
    }

    /// Parses the text of a file for this directory.
    ///
    /// # Errors
    /// Fails when it is not TOML.
    pub(super) fn parse(text: &str, directory: &Path) -> anyhow::Result<Self> {
        let table = text_file::from_toml(text).map_err(|fault| anyhow::anyhow!("{fault}"))?;
        Ok(Self { directory: directory.to_owned(), table, files: Vec::new() })
    }

    pub(super) fn settings(&self) -> Settings {
        Settings::of(&self.table, &self.directory)
    }

    /// Returns whether the file was written for the node with this number.
    pub(super) fn is_for(&self, node_id: u64) -> bool {
        self.get("node_id").and_then(Value::as_integer) == i64::try_from(node_id).ok()
    }

    /// Returns whether the root key is the file that these commands write.
    pub(super) fn names_root_key_file(&self) -> bool {
        ["root_key.file", "root_key.credential"].iter().any(|key| self.text(key) == Some(ROOT_KEY))
    }

    /// Returns the kind of the root key's provider, as it begins the key's fingerprint.
    pub(super) fn root_key_provider(&self) -> &'static str {
        let has = |key| self.get(key).is_some();
        if has("root_key.file") || has("root_key.credential") {
            "file"
        } else if has("root_key.pkcs11_module") {
            "pkcs11"
        } else {
            "passphrase"
        }
    }

    /// Returns the fingerprint of the backup folder's recipient; `None` if it has none, or its file is only on the machine.
    pub(super) fn recipient(&self) -> Option<String> {
        let name = self.text(RECIPIENT)?;
        let copied = self.files.iter().find(|(copy, _)| copy == name).map(|(_, contents)| contents.clone());
        let text = copied.or_else(|| text_file::read(&self.directory.join(name)).ok())?;
        Some(hex::encode(BackupRecipient::parse(&text).ok()?.fingerprint()))
    }

    /// Returns whether `backup.recipients` names recipients, and not this one.
    pub(super) fn omits_recipient(&self, fingerprint: &str) -> bool {
        let listed = self.get("backup.recipients").and_then(Value::as_array).filter(|listed| !listed.is_empty());
        let allows = |it: &Value| it.as_str().is_some_and(|it| it == "any" || it.eq_ignore_ascii_case(fingerprint));
        listed.is_some_and(|listed| !listed.iter().any(allows))
    }

    /// Returns whether the node runs as a systemd service.
    pub(super) fn is_for_systemd(&self) -> bool {
        self.text("root_key.credential").is_some()
            || self.text("data_dir") == Some(SYSTEMD_DATA_DIR)
            || self.is_for_standby()
    }

    /// Returns whether the node runs in the container image.
    pub(super) fn is_for_containers(&self) -> bool {
        self.text("data_dir") == Some(CONTAINER_DATA_DIR)
    }

    /// Returns whether Pacemaker moves the node between machines.
    pub(super) fn is_for_standby(&self) -> bool {
        self.text("data_dir") == Some(standby::DATA_DIR)
    }

    /// Returns the backup folder.
    pub(super) fn backup_directory(&self) -> Option<&str> {
        self.text("backup.directory")
    }

    /// Returns the settings with which it accepts the lack of a backup or a mirror.
    pub(super) fn accepted_risks(&self) -> impl Iterator<Item = &'static str> {
        ["backup.required", "audit.mirror_required"].into_iter().filter(|key| self.get(key) == Some(&false.into()))
    }

    /// Returns `api.url`.
    pub(super) fn api_url(&self) -> Option<&str> {
        self.text(API_URL)
    }

    /// Returns the host of `api.url`, unless clients use no TLS.
    pub(super) fn api_host(&self) -> Option<String> {
        Some(https_host_and_port(self.api_url()?)?.0)
    }

    /// Points `api.url` to the API's port at a host. A URL that has this host keeps its port, which may be a proxy's.
    pub(super) fn set_api_host(&mut self, host: &str) {
        let has_host = self.api_host().is_some_and(|present| present.eq_ignore_ascii_case(host));
        if !has_host && let Some(port) = self.api_port() {
            self.set(API_URL, Some(api_url(host, port).into()));
        }
    }

    /// Returns the names of the files that are written beside it.
    pub(super) fn copied_files(&self) -> Vec<&str> {
        self.files.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Continues the file of the Region's former node, whose successor runs on `host`. This file has the defaults.
    pub(super) fn continue_from(&mut self, former: &Self, host: &str) {
        let mut defaults = self.clone();
        self.table.clone_from(&former.table);
        for key in IDENTITY {
            self.set(key, defaults.table.remove(key));
        }
        self.set("audit.danger_go_on_after_damage", None);
        if former.own_host().is_none_or(|former| !former.eq_ignore_ascii_case(host)) {
            for key in LISTENERS.into_iter().chain(["api.cert", "api.key"]) {
                self.set(key, defaults.get(key).cloned());
                self.set_port(key, former.address(key).map(|address| address.port()));
            }
            let xks = self.address("xks.listen").filter(|xks| !xks.ip().is_loopback());
            if let Some((xks, api)) = xks.zip(self.address("api.listen")) {
                self.set("xks.listen", Some(SocketAddr::new(api.ip(), xks.port()).to_string().into()));
            }
        }
        if former.directory != self.directory {
            // A file that cannot be read here stays under its name, which may be that of a file on the machine.
            for setting in former.settings().export().into_iter().flatten().filter(|it| !it.files.is_empty()) {
                self.put(setting);
            }
        }
    }

    /// Adds the cluster's settings. Those that may differ between Regions stay as the former file has them, unless the
    /// former node itself reported them. `has_former` says that there was such a file. Its recipient stays only if it is
    /// one of the cluster's present `recipients`.
    pub(super) fn inherit(&mut self, inherited: Inherited, has_former: bool, recipients: &BTreeSet<&str>) {
        // A recipient or an issuer that was withdrawn on the machine must not return from an old copy of its file.
        let is_withdrawn = |key: &&String| !inherited.settings.iter().any(|it| it.key == **key);
        for key in self.settings().shared_keys().filter(is_withdrawn) {
            self.set(key, None);
        }
        if inherited.are_own && self.api_url().is_none() {
            self.set(API_URL, inherited.local.into_iter().find(|it| it.key == API_URL).map(|it| it.value));
        }
        let has_recipient = self.recipient().is_some_and(|own| recipients.contains(own.as_str()));
        for setting in inherited.settings {
            let is_own = !setting.is_shared() && (setting.key != RECIPIENT || has_recipient);
            let stays = has_former && !inherited.are_own && is_own && self.get(&setting.key).is_some();
            if !stays {
                self.put(setting);
            }
        }
    }

    /// Returns a note on the settings of the running machines that this file lacks. If they `are_own`, those of the
    /// Region's former node, it also names the ones with another value.
    pub(super) fn left_out(&self, local: &[Setting], are_own: bool) -> Option<String> {
        let is_left_out = |it: &&Setting| self.get(&it.key).is_none_or(|value| are_own && *value != it.value);
        let by_key: BTreeMap<_, _> = local.iter().rev().filter(is_left_out).map(|it| (&it.key, &it.value)).collect();
        let lines: Vec<String> = by_key.into_iter().map(|(key, value)| format!("\n  {key} = {value}")).collect();
        let source = if are_own { "the former node" } else { "other Regions" };
        let note =
            format!("The new node.toml leaves out these settings of {source}; add those that its machine needs:");
        (!lines.is_empty()).then(|| note + &lines.concat())
    }

    /// Applies the options of the command.
    pub(super) fn apply(&mut self, options: NodeOptions) {
        // A URL with the listener's port follows it. Another port is a proxy's.
        if let Some((host, port)) = self.api_url().and_then(https_host_and_port)
            && let Some(new_port) = options.api_port.filter(|new_port| *new_port != port)
            && self.api_port() == Some(port)
        {
            self.set(API_URL, Some(api_url(&host, new_port).into()));
        }
        for (key, port) in LISTENERS.into_iter().zip([options.api_port, options.grpc_port, options.ops_port]) {
            self.set_port(key, port);
        }
        let times = ["raft.heartbeat_ms", "raft.election_timeout_min_ms", "raft.election_timeout_max_ms"];
        for (key, millis) in times.into_iter().zip(options.latency.into_iter().flat_map(raft_timing_ms)) {
            self.set(key, i64::try_from(millis).ok().map(Value::from));
        }
        if options.containers {
            self.set("data_dir", Some(CONTAINER_DATA_DIR.into()));
            if let Some((grpc, ops)) = self.address("grpc.listen").zip(self.address("ops.listen")) {
                self.set("ops.listen", Some(SocketAddr::new(grpc.ip(), ops.port()).to_string().into()));
            }
        }
        if options.systemd && !self.is_for_systemd() {
            self.set("data_dir", Some(SYSTEMD_DATA_DIR.into()));
            if self.names_root_key_file() {
                self.set("root_key.file", None);
                self.set("root_key.credential", Some(ROOT_KEY.into()));
            }
        }
        if options.standby {
            self.set("data_dir", Some(standby::DATA_DIR.into()));
            self.set("limits.disk_watch_ms", Some(standby::WATCH_MS.into()));
            self.set("backup.directory", self.backup_directory().map(|_| standby::BACKUP_FOLDER.into()));
        }
    }

    /// Writes the file with those that it names, and with these members if they are given.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub(super) fn write(&self, peers: Option<&[Peer]>) -> anyhow::Result<()> {
        let write = |name: &str, text: &str, mode| {
            let path = self.directory.join(name);
            files::replace(&path, text.as_bytes(), mode).with_context(|| format!("cannot write {}", path.display()))
        };
        for (name, contents) in &self.files {
            write(name, contents, 0o644)?;
        }
        if self.is_for_systemd() {
            write_unit(&self.directory)?;
        }
        if self.is_for_standby() {
            let own = peers.into_iter().flatten().find(|peer| self.is_for(peer.node_id));
            let host = own.map_or_else(|| self.own_host(), |own| Some(host_and_port(&own.address)?.0));
            standby::write(&self.directory, standby::address(host.unwrap_or_default())?)?;
        }
        let header = "# One Region's node. Relative paths start at this file's directory.\n";
        let text = header.to_owned() + &toml::to_string(&self.table)?;
        // Last: a directory with this file is complete.
        write(NODE_TOML, &peers.map_or_else(|| text.clone(), |peers| with_peers(&text, peers)), 0o600)
    }

    /// Sets a value. The files that it names are copied, unless this file names the machine's own for the same value.
    ///
    /// A copy keeps its name if it can. Operators replace such a file by its name in every Region, to withdraw a key.
    fn put(&mut self, setting: Setting) {
        let Setting { key, mut value, files, file_names: own_names } = setting;
        if let Some(mut present) = self.get(&key).cloned().filter(|_| !files.is_empty()) {
            let names: Vec<String> = file_names(&key, &mut present).into_iter().map(std::mem::take).collect();
            if present == value && names.iter().all(|name| Path::new(name).is_absolute()) {
                return;
            }
            self.files.retain(|(name, _)| !names.contains(name));
            self.set(&key, None);
        }

        for (index, (name, contents)) in file_names(&key, &mut value).into_iter().zip(files).enumerate() {
            let extension = if contents.trim_start().starts_with('{') { "json" } else { "pem" };
            let numbered = || format!("{}-{}.{extension}", key.replace(['.', '_'], "-"), index + 1);
            *name = own_names.get(index).filter(|own| self.is_free(own, &contents)).cloned().unwrap_or_else(numbered);
            if self.files.iter().all(|(known, _)| known != name) {
                self.files.push((name.clone(), contents));
            }
        }
        self.set(&key, Some(value));
    }

    /// Returns whether a public file can be written under a name that a node has reported, without replacing another file.
    fn is_free(&self, name: &str, contents: &str) -> bool {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        let is_public =
            Path::new(name).extension().is_some_and(|it| PUBLIC_EXTENSIONS.iter().any(|known| it == *known));
        let is_named = self.table.to_string().contains(&format!("{name}\""));
        let is_taken = self.files.iter().any(|(known, other)| known == name && other != contents);
        is_plain && is_public && !is_named && !is_taken
    }

    fn own_host(&self) -> Option<&str> {
        let own = self.get("peer")?.as_array()?.iter().find(|peer| peer.get("node_id") == self.get("node_id"))?;
        Some(host_and_port(own.get("address")?.as_str()?)?.0)
    }

    fn api_port(&self) -> Option<u16> {
        self.address("api.listen").map(|address| address.port())
    }

    fn address(&self, key: &str) -> Option<SocketAddr> {
        self.text(key)?.parse().ok()
    }

    fn set_port(&mut self, key: &str, port: Option<u16>) {
        if let Some((address, port)) = self.address(key).zip(port) {
            self.set(key, Some(SocketAddr::new(address.ip(), port).to_string().into()));
        }
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    fn get(&self, key: &str) -> Option<&Value> {
        match key.split_once('.') {
            Some((section, key)) => self.table.get(section)?.get(key),
            None => self.table.get(key),
        }
    }

    /// Sets or removes a key such as `api.listen`.
    fn set(&mut self, key: &str, value: Option<Value>) {
        if value.as_ref() == self.get(key) {
            return;
        }
        let (table, key) = match key.split_once('.') {
            Some((section, key)) => {
                (self.table.entry(section).or_insert_with(|| Table::new().into()).as_table_mut(), key)
            }
            None => (Some(&mut self.table), key),
        };
        match (table, value) {
            (Some(table), Some(value)) => drop(table.insert(key.to_owned(), value)),
            (Some(table), None) => drop(table.remove(key)),
            (None, _) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULTS: &str = "node_id = 4\nbootstrap = false\ndata_dir = 'data'\n[root_key]\nfile = 'root.key'\n\
                            [api]\nlisten = '0.0.0.0:8710'\ncert = 'node.pem'\n[log]\nformat = 'json'\n";
    const FORMER: &str = "node_id = 1\nbootstrap = true\ndata_dir = '/big'\n[root_key]\npassphrase_file = '/etc/phrase'\n\
                          [api]\nlisten = '10.0.0.1:443'\ncert = '/etc/own.pem'\n[limits]\nrequests_max = 50\n\
                          [quotas]\ngrants_per_key = 1\n[[peer]]\nnode_id = 1\naddress = 'one:1'\n";

    fn file(text: &str) -> NodeFile {
        NodeFile::parse(text, Path::new("eu-west-1")).unwrap()
    }

    fn continued(host: &str) -> NodeFile {
        let mut new = file(DEFAULTS);
        new.continue_from(&file(FORMER), host);
        new
    }

    fn inherited(are_own: bool) -> Inherited {
        let text = "[limits]\nrequests_max = 60\n[quotas]\ngrants_per_key = 2\n[log]\nformat = 'text'\n";
        Inherited { settings: file(text).settings().export().unwrap(), local: Vec::new(), are_own }
    }

    #[test]
    fn a_new_node_keeps_what_belongs_to_its_machine_and_never_bootstraps() {
        let (same, moved) = (continued("one"), continued("two"));
        for new in [&same, &moved] {
            assert!(new.is_for(4) && !new.names_root_key_file());
            assert_eq!((new.get("bootstrap"), new.text("data_dir")), (Some(&false.into()), Some("/big")));
        }
        assert_eq!((same.text("api.listen"), same.text("api.cert")), (Some("10.0.0.1:443"), Some("/etc/own.pem")));
        assert_eq!((moved.text("api.listen"), moved.text("api.cert")), (Some("0.0.0.0:443"), Some("node.pem")));
    }

    #[test]
    fn shared_settings_come_from_the_cluster_and_others_from_the_region() {
        let numbers =
            |new: &NodeFile| ["limits.requests_max", "quotas.grants_per_key"].map(|key| new.get(key)?.as_integer());
        let (mut silent, mut answering, mut added) = (continued("one"), continued("one"), file(DEFAULTS));
        silent.inherit(inherited(false), true, &BTreeSet::new());
        answering.inherit(inherited(true), true, &BTreeSet::new());
        added.inherit(inherited(false), false, &BTreeSet::new());
        assert_eq!([&silent, &answering, &added].map(numbers), [[50, 2], [60, 2], [60, 2]].map(|it| it.map(Some)));
        assert_eq!([&silent, &added].map(|new| new.text("log.format")), [Some("text"); 2]);
        for are_own in [true, false] {
            let mut withdrawn = file("[backup]\nrecipients = ['any']\nself_restore = true\n");
            withdrawn.inherit(inherited(are_own), true, &BTreeSet::new());
            assert_eq!((withdrawn.get("backup.recipients"), withdrawn.get("backup.self_restore")), (None, None));
        }
        let settings = file("[backup]\nself_restore = true\n").settings().export().unwrap();
        added.inherit(Inherited { settings, local: Vec::new(), are_own: false }, false, &BTreeSet::new());
        assert_eq!(added.get("backup.self_restore"), Some(&true.into()));
    }

    fn roots_in(names: &[&str]) -> Setting {
        Setting {
            key: "attestation.roots".to_owned(),
            value: vec![""].into(),
            files: vec!["PEM".to_owned()],
            file_names: names.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn a_copy_keeps_its_name_unless_that_could_replace_another_file() {
        let copies = |name: &str| {
            let mut new = file(&format!("{DEFAULTS}[attestation]\nroots = ['nitro.pem']\n"));
            new.put(roots_in(&["earlier.pem"]));
            new.put(roots_in(&[name]));
            assert_eq!(new.get("attestation.roots"), Some(&new.copied_files().into()));
            new.copied_files().join(" ")
        };

        assert_eq!(copies("nitro.pem"), "nitro.pem");
        for name in ["node.pem", "root.key", "node.toml", "../ca/other.pem", ""] {
            assert_eq!(copies(name), "attestation-roots-1.pem", "{name}");
        }
    }

    #[test]
    fn public_files_are_copied_unless_the_machine_has_its_own() {
        let roots = || roots_in(&[]);
        let (mut added, mut replaced) = (file(DEFAULTS), file("[attestation]\nroots = ['/etc/root.pem']\n"));
        added.put(roots());
        replaced.put(roots());
        assert_eq!(added.get("attestation.roots"), Some(&vec!["attestation-roots-1.pem"].into()));
        assert_eq!((added.copied_files(), replaced.copied_files()), (vec!["attestation-roots-1.pem"], vec![]));
    }

    #[test]
    fn a_container_has_its_data_in_a_volume_and_its_health_on_every_address() {
        let mut new = file("data_dir = 'data'\ngrpc.listen = '[::]:1'\nops.listen = '127.0.0.1:2'\n");
        new.apply(NodeOptions { containers: true, ..NodeOptions::default() });
        assert_eq!((new.is_for_containers(), new.text("ops.listen")), (true, Some("[::]:2")));
    }

    #[test]
    fn options_change_a_file_once() {
        let options = NodeOptions { api_port: Some(9), latency: Some(100), systemd: true, ..NodeOptions::default() };
        let mut new = file(DEFAULTS);
        new.apply(options);
        assert_eq!((new.text("api.listen"), new.get("raft.heartbeat_ms")), (Some("0.0.0.0:9"), Some(&250.into())));
        assert!(new.is_for_systemd() && new.names_root_key_file() && new.get("root_key.file").is_none());
        let once = new.clone();
        new.apply(options);
        assert_eq!(new, once);
    }

    #[test]
    fn the_url_of_the_api_follows_its_port_unless_a_proxy_has_another() {
        for (url, expected) in
            [("https://[::1]:8710", "https://[::1]:9"), ("https://a", "https://a"), ("http://a:8710", "http://a:8710")]
        {
            let mut new = file(&format!("[api]\nlisten = '0.0.0.0:8710'\nurl = '{url}'\n"));
            new.apply(NodeOptions { api_port: Some(9), ..NodeOptions::default() });
            assert_eq!(new.api_url(), Some(expected));
        }

        let mut proxied = file("[api]\nlisten = '0.0.0.0:8710'\nurl = 'https://a'\n");
        proxied.set_api_host("A");
        assert_eq!(proxied.api_url(), Some("https://a"));
        proxied.set_api_host("b");
        assert_eq!(proxied.api_url(), Some("https://b:8710"));
    }

    #[test]
    fn settings_of_a_machine_that_a_new_node_lacks_are_named() {
        let running = file("data_dir = '/big'\n[root_key]\nfile = 'root.key'\n[xks]\nlisten = '[::]:1'\n");
        let local: Vec<Setting> = running.settings().local().collect();
        let lines = |are_own| file(DEFAULTS).left_out(&local, are_own).unwrap().lines().skip(1).collect::<String>();
        assert_eq!(lines(true), r#"  data_dir = "/big"  xks.listen = "[::]:1""#);
        assert_eq!(lines(false), r#"  xks.listen = "[::]:1""#);
        assert_eq!(running.left_out(&local, true), None);
    }
}
