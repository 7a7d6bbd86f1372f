//! The directory of a new node, to copy to its machine.
//!
//! It is put together before the cluster changes, so that a missing file stops the command in time. It is written
//! afterwards, so that a refused change leaves the files of the former node as they are.

use super::node_file::{NodeFile, NodeOptions};
use super::secrets::{self, RootKey};
use super::{inherited, names};
use crate::cli::backup::keygen::RECIPIENT;
use crate::cli::certificates::former::FormerCertificates;
use crate::cli::init::backups::LOCAL_FOLDER;
use crate::cli::init::standby;
use crate::cli::node_directory::api_names::ApiNameArgs;
use crate::cli::node_directory::{DEFAULTS, NodeDirectories, NodeSettings, PRINCIPALS, ROOT_KEY, TAKE_OFFLINE};
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use kms_client::Client;
use kms_client::cluster::{Cluster, set_endpoint};
use kms_client::members::{Member, MemberList};
use kms_core::control::{FileKind, RegionRole};
use kms_core::orders::host_and_port;
use kms_files::files;
use kms_node::config::{self, AcceptedRisks, Peer};
use kms_tls::pki::{Authority, CA_CERTIFICATE};
use kms_types::{ClusterId, Partition, RegionName};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// A directory that is not written yet.
pub(super) struct Directory {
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
    former_certificates: FormerCertificates,
    peers: Vec<Peer>,
    node_file: NodeFile,
    /// The file of the node's root key, if the operator's machine has it.
    root_key: Option<PathBuf>,
    compared_root_key: RootKey,
    /// Whether the operator has left the secrets on this machine, so that a missing root key is not in offline storage.
    are_secrets_online: bool,
}

/// Returns the directory of the cluster file.
pub(super) fn base_of(cluster_file: &Path) -> &Path {
    cluster_file.parent().unwrap_or(Path::new("."))
}

/// Opens the authority beside the cluster file.
///
/// # Errors
/// Fails when its key is not there.
pub(super) fn authority(cluster_id: &ClusterId, base: &Path) -> anyhow::Result<Authority> {
    Authority::open(cluster_id, &base.join("ca"))
        .context("the node needs a certificate; is the authority's key still in offline storage?")
}

/// Opens the authority without the certificates that no Region trusts. A copy from during a replacement still has the retired
/// one, whose key may be stolen.
async fn trusted_authority(client: &Client, members: &MemberList, base: &Path) -> anyhow::Result<Authority> {
    let mut authority = authority(client.cluster_id(), base)?;
    let trusted = kms_client::members::authorities(client, members).await?;
    if authority.keep_only(&trusted)? > 0 {
        output::note(format_args!(
            "meridian: warning: {} has an authority that no Region trusts. The new node does not get it. Unless a replacement \
             has just begun, remove it from that file.",
            base.join("ca").join(CA_CERTIFICATE).display()
        ));
    }
    Ok(authority)
}

impl Directory {
    /// Puts together the directory `path` for a node.
    ///
    /// # Errors
    /// Fails when a file or the cluster's settings cannot be read, or only withdrawn secrets or a retired authority are here.
    pub(super) async fn prepare(
        (cluster_file, path): (&Path, PathBuf),
        client: &Client,
        members: &MemberList,
        node: Peer,
        (options, api_names): (NodeOptions, &ApiNameArgs),
    ) -> anyhow::Result<Self> {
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
            former_certificates: FormerCertificates::with_directories(&node.region, &cluster.cluster_id, of_former),
            names: vec![host.to_owned()],
            cluster_file: cluster_file.to_owned(),
            partition: Partition::parse(&members.partition).unwrap_or_default(),
            authority: trusted_authority(client, members, base).await?,
            principals: match node.role {
                RegionRole::Witness => Zeroizing::new(config::NO_PRINCIPALS.to_owned()),
                RegionRole::Full => {
                    secrets::principals(&places.iter().cloned().chain(of_others).collect::<Vec<_>>(), &known)?
                }
            },
            cluster_id: cluster.cluster_id,
            host: host.to_owned(),
            peers,
            node_file: NodeFile::parse("", &path)?,
            root_key: places.iter().map(|place| place.join(ROOT_KEY)).find(|file| file.exists()),
            compared_root_key: RootKey::Same,
            are_secrets_online,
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
        let inherited = inherited::ask(client, members, &directory.node.region, base).await?;
        let (local, are_own) = (inherited.local.clone(), inherited.are_own);
        file.inherit(inherited, former.is_some(), &known.current(FileKind::Recipient));
        secrets::check_recipient(&file, &known)?;
        // A Region that is added again does not have the port of its former node.
        let is_new = members.serving(&directory.node.region).is_err();
        let mut options = options;
        options.grpc_port = options.grpc_port.or(is_new.then_some(port));
        file.apply(options);

        let region = &directory.node.region;
        names::set_url(&mut file, api_names, region, members, base);
        directory.names.extend(api_names.of(region));
        directory.names.extend(file.api_host());
        directory.names.extend(names::former(client, members, region, &places).await);

        if file.is_for_standby() {
            standby::address(&directory.host)?;
        }
        file.left_out(&local, are_own).iter().for_each(output::note);
        let owner = (&directory.cluster_id, &directory.node.region);
        directory.compared_root_key = RootKey::of(&file, directory.root_key.as_deref(), owner, &known)?;
        directory.node_file = file;
        Ok(directory)
    }

    /// Returns whether the node gets a root key that the Region did not have.
    pub(super) fn has_new_root_key(&self) -> bool {
        matches!(self.compared_root_key, RootKey::Missing | RootKey::New(_))
    }

    /// Checks that the Region gets a new root key only if the operator wants one. Where the secrets are online, removing the
    /// file says so too, and scripts rely on that.
    ///
    /// # Errors
    /// Fails when its file may be in offline storage, unless `wants_new` is set.
    pub(super) fn check_root_key(&self, wants_new: bool) -> Result<(), Failure> {
        if wants_new || self.compared_root_key != RootKey::Missing {
            return Ok(());
        }
        let region = &self.node.region;
        if self.are_secrets_online {
            output::note(format_args!(
                "meridian: warning: {} is missing, so {region} gets a new root key. If you have that file in offline storage, \
                 stop and copy it back.",
                self.path.join(ROOT_KEY).display()
            ));
            return Ok(());
        }
        Err(Failure::configuration(format!(
            "{} is missing; copy it there from offline storage. If the root key of {region} is lost or stolen, use `region \
             replace` with --new-root-key. Nothing was changed",
            self.path.join(ROOT_KEY).display()
        )))
    }

    /// Returns the certificates of the Region's former nodes. [`Self::write`] overwrites one of them.
    pub(super) const fn former_certificates(&self) -> &FormerCertificates {
        &self.former_certificates
    }

    /// Returns what a plan says about the root key.
    pub(super) fn describe_root_key(&self) -> String {
        self.compared_root_key.describe()
    }

    /// Creates the empty directory, which shows that it can be written.
    ///
    /// # Errors
    /// Fails when it cannot be created.
    pub(super) fn create(&self) -> anyhow::Result<()> {
        files::create_private_directory(&self.path).with_context(|| format!("cannot create {}", self.path.display()))
    }

    /// Writes the directory and the node's address in the cluster file, and prints what to do with them.
    ///
    /// # Errors
    /// Fails when a file cannot be written.
    pub(super) fn write(&self) -> anyhow::Result<()> {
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
        output::note(format_args!("Copy {} to {}.{installation}", self.path.display(), self.host));
        let copies = self.node_file.copied_files().join(" ");
        if !copies.is_empty() {
            output::note(format_args!("Install these copies beside node.toml, and keep them up to date: {copies}"));
        }
        let clients = match self.node_file.api_url() {
            Some(url) => format!("Make sure that {url} leads clients to the new node"),
            None => "Give clients the Region's address".to_owned(),
        };
        output::note(format_args!(
            "{clients}. {} is unchanged.",
            base_of(&self.cluster_file).join("aws.config").display()
        ));
        if let Some(folder) = self.node_file.backup_directory() {
            output::note(format_args!(
                "The machine needs the backup folder {folder}, on another volume than the data."
            ));
        }
        for setting in self.node_file.accepted_risks() {
            output::note(format_args!(
                "The new node has {setting} = false too. Remove that unless you accept the risk."
            ));
        }
        output::note(TAKE_OFFLINE);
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
pub(super) fn peer(member: &Member, client: &Client) -> anyhow::Result<Peer> {
    let region = RegionName::parse(&member.region)?;
    let recorded = Some(member.address.as_str()).filter(|address| !address.is_empty());
    let address = recorded.or_else(|| client.address_of(&region));
    let address = address.with_context(|| format!("the address of {region} is not known"))?.to_owned();
    Ok(Peer { region, node_id: member.node_id, address, role: member.region_role() })
}
