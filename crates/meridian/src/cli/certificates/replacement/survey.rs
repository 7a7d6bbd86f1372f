//! What the Regions report about certificates, and who would be locked out by the next step.

use super::Step;
use super::directory::Principal;
use crate::exit::Failure;
use kms_client::{Client, ClientError, Standing, members, operators};
use kms_proto::cluster::v1 as pb;
use kms_tls::pki::chain;
use kms_types::RegionName;
use rustls::pki_types::CertificateDer;
use std::collections::BTreeSet;

type Certificates = Vec<CertificateDer<'static>>;

/// The answers of all Regions.
pub(super) struct Survey {
    pub(super) members: Vec<Member>,
    /// The operators that are not revoked, as `operator NAME`.
    pub(super) operators: Vec<String>,
    pub(super) revoked_serials: BTreeSet<kms_types::CertificateId>,
}

/// A member of the cluster.
pub(super) struct Member {
    pub(super) region: RegionName,
    pub(super) address: String,
    /// False if the operator continues without it.
    pub(super) is_awaited: bool,
    pub(super) report: Result<Report, ClientError>,
}

/// The certificates of one Region.
#[derive(Default)]
pub(super) struct Report {
    pub(super) authorities: Certificates,
    pub(super) chain: Certificates,
    pub(super) api_chain: Certificates,
    pub(super) clients: Vec<pb::describe_certificates_response::Client>,
}

impl Survey {
    /// Asks all members. The cluster's own list of them counts, because the cluster file may be out of date.
    pub(super) async fn take(client: &Client, without: &[RegionName]) -> anyhow::Result<Self> {
        let (list, listing) = futures::try_join!(members::list(client), operators::list(client))?;
        let mut places = Vec::new();
        for member in list.present().filter(|member| member.standing != Standing::Lost) {
            let region = RegionName::parse(&member.region)?;
            places.push((client.address_of(&region).unwrap_or(&member.address).to_owned(), region));
        }
        // The Region that has answered may not know the newest members.
        for region in client.regions().filter(|region| list.members.iter().all(|it| it.region != region.as_str())) {
            places.push((client.address_of(region).unwrap_or_default().to_owned(), region.clone()));
        }
        if let Some(unknown) = without.iter().find(|name| places.iter().all(|(_, region)| region != *name)) {
            return Err(Failure::usage(format!("{unknown} is not a member of the cluster")).into());
        }
        if places.iter().filter(|(_, region)| without.contains(region)).count() * 2 >= places.len() {
            return Err(Failure::failed("--without must leave a majority of the Regions").into());
        }
        let ask = async |(address, region): (String, RegionName)| {
            let is_awaited = !without.contains(&region);
            let report = if is_awaited { report_of(client, &region).await } else { Ok(Report::default()) };
            Member { region, address, is_awaited, report }
        };
        let revoked_serials = listing.revoked_ids();
        let in_force = listing.operators.iter().filter(|operator| operator.revoked_at.is_none());
        Ok(Self {
            members: futures::future::join_all(places.into_iter().map(ask)).await,
            operators: in_force.map(|operator| format!("operator {}", operator.name)).collect(),
            revoked_serials,
        })
    }

    /// Returns whether any Region trusts this authority.
    pub(super) fn trusts(&self, authority: &CertificateDer<'static>) -> bool {
        self.members.iter().flat_map(|member| &member.report).any(|report| report.authorities.contains(authority))
    }

    /// Returns a Region that trusts another authority than these.
    pub(super) fn trusting_more_than(&self, authorities: &[CertificateDer<'static>]) -> Option<&RegionName> {
        let trusts_more = |report: &Report| !includes(authorities, &report.authorities);
        self.members.iter().find(|member| member.report.as_ref().is_ok_and(trusts_more)).map(|member| &member.region)
    }

    /// Returns a sentence for each Region that has not done this step. Earlier steps count too, because a Region may have
    /// been installed again from older files.
    pub(super) fn waiting_regions(&self, step: Step, new: &[CertificateDer<'static>]) -> Vec<String> {
        let obstacle = |Member { region, report, .. }: &Member| match report {
            Ok(report) => report.obstacle(step, new).map(|obstacle| format!("Region {region} {obstacle}")),
            Err(error) => Some(error.to_string()),
        };
        self.members.iter().filter(|member| member.is_awaited).filter_map(obstacle).collect()
    }

    /// Returns a sentence for each operator and principal that still depends on the former authority.
    pub(super) fn waiting_clients(
        &self,
        step: Step,
        new: &[CertificateDer<'static>],
        principals: &[Principal],
    ) -> Vec<String> {
        if !matches!(step, Step::Clients | Step::Regions) {
            return Vec::new();
        }
        let reports = self.members.iter().filter_map(|member| member.report.as_ref().ok());
        let (renewed, former): (Vec<_>, Vec<_>) = reports
            .flat_map(|report| &report.clients)
            .partition(|client| new.iter().any(|authority| **authority == *client.authority));
        let mut known: BTreeSet<String> = former.iter().map(|client| client.name.clone()).collect();
        // Regions forget their clients at a restart, so this proof is not required a second time.
        if step == Step::Clients {
            known.extend(self.operators.iter().cloned());
            known.extend(principals.iter().map(|principal| principal.identity.to_string()));
        }
        let obstacle = |name: String| {
            // A certificate's holder chooses a principal's name.
            let shown = name.escape_debug();
            if former.iter().any(|client| client.name == name && client.connected) {
                return Some(format!("the {shown} is connected with a former certificate"));
            }
            let is_renewed = renewed.iter().any(|client| client.name == name);
            (!is_renewed).then(|| format!("the {shown} has not called with a new certificate"))
        };
        known.into_iter().filter_map(obstacle).collect()
    }
}

impl Report {
    fn obstacle(&self, step: Step, new: &[CertificateDer<'static>]) -> Option<&'static str> {
        let is_former = |chain: &Certificates| {
            chain::issuer(chain, new).is_none() && chain::issuer(chain, &self.authorities).is_some()
        };
        if !includes(&self.authorities, new) {
            Some("does not trust the new CA (ca.pem)")
        } else if step >= Step::Regions && is_former(&self.chain) {
            Some("has its former certificate (node.pem)")
        } else if step >= Step::Regions && is_former(&self.api_chain) {
            Some("serves the AWS KMS API with a former certificate (api.cert in node.toml)")
        } else if step == Step::DropFormer && !includes(new, &self.authorities) {
            Some("still trusts the former CA (ca.pem)")
        } else {
            None
        }
    }
}

fn includes(all: &[CertificateDer<'static>], some: &[CertificateDer<'static>]) -> bool {
    some.iter().all(|certificate| all.contains(certificate))
}

async fn report_of(client: &Client, region: &RegionName) -> Result<Report, ClientError> {
    if client.address_of(region).is_none() {
        let text = format!("Region {region} has no [[endpoint]] in cluster.toml");
        return Err(ClientError::new(kms_client::ErrorKind::Configuration, text));
    }
    let mut service = client.operators(region)?;
    let answer = client.ask(region, service.describe_certificates(pb::DescribeCertificatesRequest {})).await?;
    let parsed = |certificates: Vec<Vec<u8>>| certificates.into_iter().map(CertificateDer::from).collect();
    Ok(Report {
        authorities: parsed(answer.authorities),
        chain: parsed(answer.chain),
        api_chain: parsed(answer.api_chain),
        clients: answer.clients,
    })
}
