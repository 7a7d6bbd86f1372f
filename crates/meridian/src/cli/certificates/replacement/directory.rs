//! The files of a replacement, in the directory of `meridian init`.
//!
//! `ca/next/step` is written before the other files of a step. Those are derived from it, and only written if they are not
//! as the step needs them. So a repeated run completes an interrupted one, and replaces no certificate that is in use.

use super::Step;
use super::survey::{Member, Survey};
use crate::cli::certificates::renew_operator;
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use kms_client::Cluster;
use kms_files::{files, text_file};
use kms_setup::certificate_names::{hosts_of, names_in};
use kms_tls::pem_file::{self, Certificates};
use kms_tls::pki::{Authority, CA_CERTIFICATE, CA_KEY, Issued, PkiError, chain};
use kms_tls::{Credentials, PeerIdentity, Presented, TlsFiles};
use std::path::{Path, PathBuf};

const STEP: &str = "step";
/// The former authority's key. It is kept, because it may be a company's only copy.
const FORMER_KEY: &str = "former-ca-key.pem";
/// The name of the operator's files, and the prefix of principals' files.
const OPERATOR: &str = "operator";
const PRINCIPAL: &str = "principal-";

pub(super) struct Directory {
    path: PathBuf,
    /// `ca`: the trusted certificates, and the key that issues.
    ca: PathBuf,
    /// `ca/next`: the new authority, and the step.
    next: PathBuf,
    cluster: Cluster,
}

/// A principal's certificate in the directory.
pub(super) struct Principal {
    pub(super) identity: PeerIdentity,
    /// The name of its files, without `.pem`.
    file: String,
}

impl Directory {
    /// Reads the cluster file, which must name the files that the steps replace.
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let (cluster, ca) = (Cluster::from_file(&path.join("cluster.toml"))?, path.join("ca"));
        let (usual, named) = (pair(path, OPERATOR, ca.join(CA_CERTIFICATE)), &cluster.tls);
        if (&usual.ca, &usual.cert, &usual.key) != (&named.ca, &named.cert, &named.key) {
            let text = "must name ca/ca.pem, operator.pem and operator-key.pem, as that of `meridian init` does";
            return Err(Failure::configuration(format!("{}/cluster.toml {text}", path.display())).into());
        }
        Ok(Self { path: path.to_owned(), next: ca.join("next"), ca, cluster })
    }

    pub(super) const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the step of the replacement in progress.
    pub(super) fn step(&self) -> anyhow::Result<Option<Step>> {
        let file = self.next.join(STEP);
        if !file.try_exists()? {
            return Ok(None);
        }
        let text = text_file::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        let step = Step::ALL.into_iter().find(|step| text.trim().parse() == Ok(*step as u8));
        let wrong = || Failure::configuration(format!("{} must have a number from 1 to 4", file.display()));
        Ok(Some(step.ok_or_else(wrong)?))
    }

    pub(super) fn set_step(&self, step: Step) -> anyhow::Result<()> {
        write(&self.next.join(STEP), &format!("{}\n", step as u8))
    }

    pub(super) fn new_authority(&self) -> anyhow::Result<Certificates> {
        Ok(pem_file::certificates(&self.next.join(CA_CERTIFICATE))?)
    }

    /// Creates the new authority, or checks the one that the operator has supplied, and begins the first step.
    pub(super) fn begin(&self, survey: &Survey) -> anyhow::Result<()> {
        let present = Credentials::load(&self.cluster.tls)?;
        if let Some(region) = survey.trusting_more_than(&present.authority_chain) {
            return Err(Failure::failed(format!(
                "{region} trusts a CA that is not in {}, and would lose it in step 1. If a replacement is in \
                 progress in another copy of this directory, continue there. Otherwise add that CA to the file",
                self.cluster.tls.ca.display()
            ))
            .into());
        }
        if !self.next.try_exists()? {
            let unfinished = self.cleared_scratch()?;
            files::create_private_directory(&unfinished)?;
            drop(Authority::create(&self.cluster.cluster_id, &unfinished)?);
            rename(&unfinished, &self.next)?;
        }
        Authority::open(&self.cluster.cluster_id, &self.next)?.check_dates()?;
        let new = self.new_authority()?.der;
        if chain::issuer(&present.chain, &new).is_some() || new.iter().any(|it| present.authority_chain.contains(it)) {
            return Err(Failure::failed(format!(
                "{}/ca.pem has a CA that is trusted already, so the former certificates would stay valid",
                self.next.display()
            ))
            .into());
        }
        self.drop_retired(survey)?;
        self.set_step(Step::TrustBoth)
    }

    /// Removes the authorities that no Region trusts. A copy from during an earlier replacement still has the retired one, and
    /// step 1 would give it back to the Regions.
    fn drop_retired(&self, survey: &Survey) -> anyhow::Result<()> {
        let Certificates { der, pem } = pem_file::certificates(&self.cluster.tls.ca)?;
        let kept: Vec<String> = der.iter().zip(pem).filter(|(der, _)| survey.trusts(der)).map(|(_, pem)| pem).collect();
        if kept.len() == der.len() {
            return Ok(());
        }

        let file = self.cluster.tls.ca.display();
        if kept.is_empty() {
            return Err(Failure::failed(format!("no Region reports a CA of {file}")).into());
        }
        output::note(format_args!("{file} had a CA that no Region trusts. It is removed from that file."));
        write(&self.cluster.tls.ca, &kept.concat())
    }

    /// Writes the files with which this command reaches the Regions, and puts the new key in force.
    pub(super) fn write_own(&self, step: Step) -> anyhow::Result<()> {
        let new = self.new_authority()?.pem;
        let mut trusted =
            if step == Step::DropFormer { Vec::new() } else { pem_file::certificates(&self.cluster.tls.ca)?.pem };
        trusted.retain(|pem| !new.contains(pem));
        write(&self.cluster.tls.ca, &[trusted, new].concat().concat())?;
        if step < Step::Clients {
            return Ok(());
        }
        let (key, new_key) = (self.ca.join(CA_KEY), self.next.join(CA_KEY));
        if new_key.try_exists()? {
            if key.try_exists()? {
                rename(&key, &self.ca.join(FORMER_KEY))?;
            }
            rename(&new_key, &key)?;
        }
        self.reissue(&self.path, OPERATOR, |authority| renew_operator(authority, &self.cluster, &self.path))
    }

    /// Writes the files of principals and Regions for this step and all before it.
    pub(super) fn write_others(&self, step: Step, survey: &Survey) -> anyhow::Result<()> {
        for Principal { identity, file } in self.principals(survey)?.iter().filter(|_| step >= Step::Clients) {
            if let PeerIdentity::Principal(name) = identity {
                self.reissue(&self.path, file, |authority| authority.issue_principal(name))?;
            }
        }
        let trusted = pem_file::certificates(&self.cluster.tls.ca)?.pem.concat();
        for member in &survey.members {
            let place = self.path.join(member.region.as_str());
            files::create_private_directory(&place).with_context(|| format!("cannot create {}", place.display()))?;
            if step >= Step::Regions && !self.is_installed(&place, member)? {
                let mut hosts = hosts_of(&place, &member.address)?;
                // The node may have got its certificate from elsewhere, with more names.
                hosts.extend(member.report.iter().flat_map(|report| names_in(&report.chain)));
                self.reissue(&place, "node", |authority| authority.issue_region(&member.region, &hosts))?;
            }
            write(&place.join(CA_CERTIFICATE), &trusted)?;
        }
        Ok(())
    }

    /// Returns whether a node uses the certificate in its directory, and that is from the new authority. Its key may be offline
    /// by now.
    fn is_installed(&self, place: &Path, member: &Member) -> anyhow::Result<bool> {
        let Ok(written) = kms_tls::certificates(&place.join("node.pem")) else { return Ok(false) };
        let is_in_use = member.report.as_ref().is_ok_and(|report| report.chain.first() == written.first());
        Ok(is_in_use && chain::issuer(&written, &self.new_authority()?.der).is_some())
    }

    /// Returns the principals that have a certificate here, unless it is revoked.
    pub(super) fn principals(&self, survey: &Survey) -> anyhow::Result<Vec<Principal>> {
        let mut found = Vec::new();
        for entry in std::fs::read_dir(&self.path)? {
            let name = entry?.file_name();
            let file = name.to_str().and_then(|name| name.strip_suffix(".pem")).filter(|it| it.starts_with(PRINCIPAL));
            // A principal's name may end in `-key`, so the key beside it identifies a certificate.
            let Some(file) = file.filter(|file| self.path.join(format!("{file}-key.pem")).exists()) else { continue };
            let Presented { identity, id } = self.holder(&self.path.join(&name))?;
            if !id.is_revoked(|id| survey.revoked_serials.contains(id)) {
                found.push(Principal { identity, file: file.to_owned() });
            }
        }
        Ok(found)
    }

    /// Ends the replacement.
    pub(super) fn finish(&self) -> anyhow::Result<()> {
        rename(&self.next, &self.cleared_scratch()?)?;
        self.cleared_scratch().map(drop)
    }

    /// Returns a free path, through which `next` appears and disappears as a whole.
    fn cleared_scratch(&self) -> anyhow::Result<PathBuf> {
        let path = self.ca.join("next.tmp");
        if path.try_exists()? {
            std::fs::remove_dir_all(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
        Ok(path)
    }

    fn holder(&self, file: &Path) -> anyhow::Result<Presented> {
        Presented::from_chain(Some(&kms_tls::certificates(file)?), &self.cluster.cluster_id)
            .with_context(|| file.display().to_string())
    }

    /// Replaces a certificate and its key, unless they belong together and are from the new authority.
    fn reissue(
        &self,
        place: &Path,
        name: &str,
        issue: impl FnOnce(&Authority) -> Result<Issued, PkiError>,
    ) -> anyhow::Result<()> {
        let files = pair(place, name, self.next.join(CA_CERTIFICATE));
        if Credentials::load(&files).and_then(|present| present.verify(None)).is_ok() {
            return Ok(());
        }
        let needed = || format!("this step needs the new CA's key in {}", self.ca.join(CA_KEY).display());
        let issued = issue(&Authority::open(&self.cluster.cluster_id, &self.ca).with_context(needed)?)?;
        issued.verify_with(&files.ca).with_context(needed)?;
        Ok(issued.replace(place, name)?)
    }
}

fn pair(place: &Path, name: &str, ca: PathBuf) -> TlsFiles {
    TlsFiles { ca, cert: place.join(format!("{name}.pem")), key: place.join(format!("{name}-key.pem")) }
}

/// Replaces a file that has no secret, unless it has this text.
fn write(file: &Path, text: &str) -> anyhow::Result<()> {
    if std::fs::read(file).is_ok_and(|present| present == text.as_bytes()) {
        return Ok(());
    }
    files::replace(file, text.as_bytes(), 0o644).with_context(|| format!("cannot write {}", file.display()))
}

/// Renames durably.
fn rename(from: &Path, to: &Path) -> anyhow::Result<()> {
    std::fs::rename(from, to)
        .and_then(|()| files::sync_parent(to))
        .with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}
