//! The directory of a new node, to copy to its machine.
//!
//! It is put together before the cluster changes, so that a missing file stops the command in time. It is written
//! afterwards, so that a refused change leaves the files of the former node as they are.

mod existing;
mod inherited;
mod names;
mod node_file;
mod secrets;

pub use node_file::NodeOptions;

use crate::api_names::ApiNames;
use crate::backup_keys::RECIPIENT;
use crate::init::backups::LOCAL_FOLDER;
use crate::node_directory::{DEFAULTS, NodeDirectories, NodeSettings, PRINCIPALS, ROOT_KEY, TAKE_OFFLINE};
use crate::{Note, configuration_error, standby};
use anyhow::Context as _;
use kms_client::Client;
use kms_client::cluster::{Cluster, set_endpoint};
use kms_client::members::{Member, MemberList};
use kms_core::control::{FileKind, RegionRole};
use kms_core::orders::host_and_port;
use kms_files::files;
use kms_node::config::{self, AcceptedRisks, Peer};
use kms_tls::pki::{Authority, CA_CERTIFICATE};
use kms_tls::{PeerIdentity, Presented};
use kms_types::{CertificateId, ClusterId, Partition, RegionName};
use node_file::NodeFile;
use secrets::RootKey;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Where the operator wants the directory of a node, and with which options.
#[derive(Debug)]
pub struct Request<'a> {
    /// The cluster file. The CA and the directories of earlier nodes are beside it.
    pub cluster_file: &'a Path,
    /// The node's directory.
    pub path: PathBuf,
    /// The settings that the operator has chosen.
    pub options: NodeOptions,
    /// Further names for the node's certificate.
    pub api_names: ApiNames,
    /// Receives warnings and instructions.
    pub note: Note,
}

/// A directory that is not written yet.
pub struct Directory {
    path: PathBuf,
    cluster_file: PathBuf,
    cluster_id: ClusterId,
    partition: Partition,
    authority: Authority,
    principals: Zeroizing<String>,
    node: Peer,
    host: String,
    /// The names in its certificate.
    names: Vec<String>,
    former_certificates: BTreeSet<CertificateId>,
    peers: Vec<Peer>,
    node_file: NodeFile,
    /// The file of the node's root key, if the operator's machine has it.
    root_key: Option<PathBuf>,
    compared_root_key: RootKey,
    /// Whether the operator has left the secrets on this machine, so that a missing root key is not in offline storage.
    are_secrets_online: bool,
    note: Note,
}

/// Leaves out the principals, which have secrets.
impl std::fmt::Debug for Directory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Directory").field("path", &self.path).finish_non_exhaustive()
    }
}

/// Returns the directory of the cluster file.
fn base_of(cluster_file: &Path) -> &Path {
    cluster_file.parent().unwrap_or(Path::new("."))
}

/// Opens the authority beside the cluster file.
///
/// # Errors
/// Fails when its key is not there.
fn authority(cluster_id: &ClusterId, base: &Path) -> anyhow::Result<Authority> {
    Authority::open(cluster_id, &base.join("ca"))
        .context("the node needs a certificate; is the CA's key still in offline storage?")
}

/// Opens the authority without the certificates that no Region trusts. A copy from during a replacement still has the retired
/// one, whose key may be stolen.
async fn trusted_authority(
    client: &Client,
    members: &MemberList,
    base: &Path,
    note: Note,
) -> anyhow::Result<Authority> {
    let mut authority = authority(client.cluster_id(), base)?;
    let trusted = kms_client::members::authorities(client, members).await?;
    if authority.keep_only(&trusted)? > 0 {
        note(format!(
            "meridian: warning: {} has a CA that no Region trusts. The new node does not get it. Unless a replacement \
             has just begun, remove it from that file.",
            base.join("ca").join(CA_CERTIFICATE).display()
        ));
    }
    Ok(authority)
}

/// Returns the ID of the certificate in a directory, if that is for this Region.
fn certificate_in(directory: &Path, region: &RegionName, cluster_id: &ClusterId) -> Option<CertificateId> {
    let chain = kms_tls::certificates(&directory.join("node.pem")).ok()?;
    let Presented { identity, id } = Presented::from_chain(Some(&chain), cluster_id).ok()?;
    (identity == PeerIdentity::Region(region.clone())).then_some(id)
}

/// Returns the ID of the certificate in a Region's directory beside the cluster file.
pub fn certificate_beside(cluster_file: &Path, region: &RegionName, cluster_id: &ClusterId) -> Option<CertificateId> {
    certificate_in(&base_of(cluster_file).join(region.as_str()), region, cluster_id)
}

impl Directory {
    /// Puts together the directory for a node.
    ///
    /// # Errors
    /// Fails when a file or the cluster's settings cannot be read, or only withdrawn secrets or a retired authority are here.
    pub async fn prepare(
        request: Request<'_>,
        client: &Client,
        members: &MemberList,
        node: Peer,
    ) -> anyhow::Result<Self> {
        let Request { cluster_file, path, mut options, api_names, note } = request;
        let (base, cluster) = (base_of(cluster_file), Cluster::from_file(cluster_file)?);
        let (host, port) =
            host_and_port(&node.address).context("the address of the Region is not known; name its host")?;
        let others = members.present().filter(|member| member.region != node.region.as_str());
        let mut peers = others.map(|member| peer(member, client)).collect::<anyhow::Result<Vec<Peer>>>()?;
        peers.push(node.clone());
        let places = [path.clone(), base.join(node.region.as_str())];
        let known = kms_client::members::fingerprints(client, members).await?;
        let of_others = cluster.endpoints.iter().map(|(region, _)| base.join(region.as_str()));
        let is_former = |place: &&Path| !matches!(NodeFile::read(place), Ok(Some(file)) if file.is_for(node.node_id));
        // "Take the secrets offline" removes both kinds of files. A later command or runbook brings back only one.
        let are_secrets_online = places.iter().any(|place| place.join("node-key.pem").exists())
            && of_others.clone().any(|place| place.join(ROOT_KEY).exists());
        let of_former = places.iter().map(PathBuf::as_path).filter(is_former);
        let mut directory = Self {
            former_certificates: of_former
                .filter_map(|place| certificate_in(place, &node.region, &cluster.cluster_id))
                .collect(),
            names: vec![host.to_owned()],
            cluster_file: cluster_file.to_owned(),
            partition: Partition::parse(&members.partition).unwrap_or_default(),
            authority: trusted_authority(client, members, base, note).await?,
            principals: match node.role {
                RegionRole::Witness => Zeroizing::new(config::NO_PRINCIPALS.to_owned()),
                RegionRole::Full => {
                    secrets::principals(&places.iter().cloned().chain(of_others).collect::<Vec<_>>(), &known, note)?
                }
            },
            cluster_id: cluster.cluster_id,
            host: host.to_owned(),
            peers,
            node_file: NodeFile::parse("", &path)?,
            root_key: places.iter().map(|place| place.join(ROOT_KEY)).find(|file| file.exists()),
            compared_root_key: RootKey::Same,
            are_secrets_online,
            note,
            path,
            node,
        };
        let defaults = NodeSettings { grpc_port: port, ..DEFAULTS };
        let mut file =
            NodeFile::parse(&directory.common(&defaults).node_toml(&directory.node, false), &directory.path)?;
        let former = places.iter().find_map(|place| NodeFile::read(place).transpose()).transpose()?;
        if let Some(former) = &former {
            file.continue_from(former, &directory.host);
        }
        let inherited = inherited::ask(client, members, &directory.node.region, note).await?;
        let (local, are_own) = (inherited.local.clone(), inherited.are_own);
        file.inherit(inherited, former.is_some(), &known.current(FileKind::Recipient));
        secrets::check_recipient(&file, &known, note)?;
        // A Region that is added again does not have the port of its former node.
        let is_new = members.serving(&directory.node.region).is_err();
        options.grpc_port = options.grpc_port.or(is_new.then_some(port));
        file.apply(options);

        let region = &directory.node.region;
        names::set_url(&mut file, &api_names, region, members, base);
        directory.names.extend(api_names.of(region));
        directory.names.extend(file.api_host());
        directory.names.extend(names::former(client, members, region, &places, note).await);

        if file.is_for_standby() {
            standby::address(&directory.host)?;
        }
        file.left_out(&local, are_own).into_iter().for_each(note);
        let owner = (&directory.cluster_id, &directory.node.region);
        directory.compared_root_key = RootKey::of(&file, directory.root_key.as_deref(), owner, &known)?;
        directory.node_file = file;
        Ok(directory)
    }

    /// Returns whether the node gets a root key that the Region did not have.
    pub fn has_new_root_key(&self) -> bool {
        matches!(self.compared_root_key, RootKey::Missing | RootKey::New(_))
    }

    /// Checks that the Region gets a new root key only if the operator wants one. Where the secrets are online, removing the
    /// file says so too, and scripts rely on that.
    ///
    /// # Errors
    /// Fails when its file may be in offline storage, unless `wants_new` is set.
    pub fn check_root_key(&self, wants_new: bool) -> kms_client::Result<()> {
        if wants_new || self.compared_root_key != RootKey::Missing {
            return Ok(());
        }
        let region = &self.node.region;
        if self.are_secrets_online {
            (self.note)(format!(
                "meridian: warning: {} is missing, so {region} gets a new root key. If you have that file in offline storage, \
                 stop and copy it back.",
                self.path.join(ROOT_KEY).display()
            ));
            return Ok(());
        }
        Err(configuration_error(format!(
            "{} is missing; copy it there from offline storage. If the root key of {region} is lost or stolen, use `region \
             replace` with --new-root-key. Nothing was changed",
            self.path.join(ROOT_KEY).display()
        )))
    }

    /// Returns the node's Region.
    pub const fn region(&self) -> &RegionName {
        &self.node.region
    }

    /// Returns the certificates in the directories of the Region's former nodes. [`Self::write`] overwrites one of them.
    pub const fn former_certificates(&self) -> &BTreeSet<CertificateId> {
        &self.former_certificates
    }

    /// Returns what a plan says about the root key.
    pub fn describe_root_key(&self) -> String {
        self.compared_root_key.describe()
    }

    /// Creates the empty directory, which shows that it can be written.
    ///
    /// # Errors
    /// Fails when it cannot be created.
    pub fn create(&self) -> anyhow::Result<()> {
        files::create_private_directory(&self.path).with_context(|| format!("cannot create {}", self.path.display()))
    }

    /// Writes the directory and the node's address in the cluster file, and reports what to do with them.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub fn write(&self) -> anyhow::Result<()> {
        let note = self.note;
        self.common(&DEFAULTS).write_credentials(&self.path, &self.node, &self.names)?;
        // The directory may have had an older one.
        files::replace(&self.path.join(PRINCIPALS), self.principals.as_bytes(), 0o600)?;
        let root_key = self.path.join(ROOT_KEY);
        match &self.root_key {
            _ if root_key.exists() || !self.node_file.names_root_key_file() => {}
            Some(kept) => files::copy_private(kept, &root_key)?,
            None => config::create_root_key(&root_key)?,
        }
        if self.node_file.backup_directory() == Some(LOCAL_FOLDER) {
            files::create_private_directory(&self.path.join(LOCAL_FOLDER))?;
        }
        set_endpoint(&self.cluster_file, &self.node.region, Some(&self.node.address))?;
        self.node_file.write(Some(&self.peers))?;
        let (systemd, containers) = (self.node_file.is_for_systemd(), self.node_file.is_for_containers());
        let installation =
            NodeSettings { systemd, containers, standby: self.node_file.is_for_standby(), ..DEFAULTS }.installation();
        // The file of an inherited recipient has another name.
        let has_recipient = self.path.join(RECIPIENT).exists();
        let installation =
            if has_recipient { installation } else { installation.replace(&format!(" {RECIPIENT}"), "") };
        note(format!("Copy {} to {}.{installation}", self.path.display(), self.host));
        let copies = self.node_file.copied_files().join(" ");
        if !copies.is_empty() {
            note(format!("Install these copies beside node.toml, and keep them up to date: {copies}"));
        }
        let clients = match self.node_file.api_url() {
            Some(url) => format!("Make sure that {url} leads clients to the new node"),
            None => "Give clients the Region's address".to_owned(),
        };
        note(format!("{clients}. {} is unchanged.", base_of(&self.cluster_file).join("aws.config").display()));
        if let Some(folder) = self.node_file.backup_directory() {
            note(format!("The machine needs the backup folder {folder}, on another volume than the data."));
        }
        for setting in self.node_file.accepted_risks() {
            note(format!("The new node has {setting} = false too. Remove that unless you accept the risk."));
        }
        note(TAKE_OFFLINE.to_owned());
        Ok(())
    }

    fn common<'a>(&'a self, settings: &'a NodeSettings) -> NodeDirectories<'a> {
        let Self { cluster_id, partition, authority, principals, peers, .. } = self;
        NodeDirectories {
            settings,
            cluster_id,
            partition: *partition,
            authority,
            principals,
            peers,
            api_url: None,
            backups: None,
            audit_retention: None,
            accepted_risks: AcceptedRisks::default(),
        }
    }
}

/// Returns a member as the new node is to reach it.
///
/// # Errors
/// Fails when its address is unknown.
pub fn peer(member: &Member, client: &Client) -> anyhow::Result<Peer> {
    let region = RegionName::parse(&member.region)?;
    let recorded = Some(member.address.as_str()).filter(|address| !address.is_empty());
    let address = recorded.or_else(|| client.address_of(&region));
    let address = address.with_context(|| format!("the address of {region} is not known"))?.to_owned();
    Ok(Peer { region, node_id: member.node_id, address, role: member.region_role() })
}
