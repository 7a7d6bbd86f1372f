//! Reads the properties of keys from all Regions side by side, with one page of each Region in memory.

use super::aliases;
use crate::{Client, ClientError, Result, Role, text};
use futures::future::join_all;
use kms_proto::cluster::v1::{DescribeKeyRequest, KeyProperties, KeySummary, ListKeyPropertiesRequest};
use kms_types::{GrantId, RegionName};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The Regions that could not be read, each with the reason.
pub type Silent = BTreeMap<String, String>;

/// A key in one Region, with all its grants or their IDs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Replica {
    pub(super) region: String,
    pub(super) key: KeySummary,
    pub(super) properties: KeyProperties,
}

/// One key in the Regions that answer and have it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Replicas {
    /// The summary from a Region with the highest epoch.
    pub(super) key: KeySummary,
    pub(super) all: Vec<Replica>,
}

/// A pass over the keys of all Regions, by key ID.
#[derive(Debug)]
pub(super) struct Survey<'a> {
    client: &'a Client,
    readers: Vec<Reader>,
    /// Witnesses are left out, because they have no keys.
    pub(super) silent: Silent,
}

#[derive(Debug)]
struct Reader {
    region: RegionName,
    /// The requests for the pages that follow.
    requests: VecDeque<ListKeyPropertiesRequest>,
    page: VecDeque<Replica>,
    grant_ids_only: bool,
    even_if_outdated: bool,
}

impl Replica {
    pub(super) fn new(region: &str, mut properties: KeyProperties) -> Self {
        Self { region: region.to_owned(), key: properties.key.take().unwrap_or_default(), properties }
    }

    /// Reads one key with one request, and leaves out its grants.
    pub(super) async fn read_without_grants(
        client: &Client,
        region: &RegionName,
        key_id: &str,
    ) -> Result<Option<Self>> {
        let request = ListKeyPropertiesRequest { grant_ids_only: true, ..request_for(key_id) };
        let mut page = client.ask(region, client.inspection(region)?.list_key_properties(request)).await?;
        let without_grants = |key| KeyProperties { grants: Vec::new(), grant_ids: Vec::new(), ..key };
        Ok(page.keys.pop().map(|key| Self::new(region.as_str(), without_grants(key))))
    }

    pub(super) fn is_pending_deletion(&self) -> bool {
        matches!(self.key.key_state.as_str(), "PendingDeletion" | "PendingReplicaDeletion")
    }

    /// Returns the IDs of the grants in ascending order, in whichever form the Region has listed them.
    pub(super) fn grant_ids(&self) -> impl DoubleEndedIterator<Item = GrantId> {
        let KeyProperties { grant_ids, grants, .. } = &self.properties;
        let packed = grant_ids.as_chunks().0.iter().map(|bytes| GrantId::from_bytes(*bytes));
        packed.chain(grants.iter().filter_map(|grant| GrantId::parse(&grant.grant_id).ok()))
    }

    /// Returns the ARN of a resource of the key's account, such as `alias/orders`.
    pub(super) fn arn_in(&self, region: &str, resource: &str) -> String {
        let partition = self.properties.arn.split(':').nth(1).unwrap_or_default();
        format!("arn:{partition}:kms:{region}:{}:{resource}", self.key.account)
    }
}

impl Replicas {
    pub(super) fn of(all: Vec<Replica>) -> Option<Self> {
        let newest = all.iter().max_by_key(|replica| replica.key.epoch)?;
        Some(Self { key: newest.key.clone(), all })
    }

    pub(super) fn get(&self, region: &str) -> Option<&Replica> {
        self.all.iter().find(|replica| replica.region == region)
    }

    /// Returns the Regions that hold the key according to any Region that has answered.
    pub(super) fn holders(&self) -> BTreeSet<&str> {
        let named = self
            .all
            .iter()
            .flat_map(|Replica { region, key, .. }| key.replica_regions.iter().chain([region, &key.primary_region]));
        named.map(String::as_str).filter(|region| !region.is_empty()).collect()
    }

    /// Returns the aliases that the key has in any Region.
    pub(super) fn aliases(&self) -> BTreeSet<String> {
        self.all.iter().flat_map(|replica| replica.key.aliases.clone()).collect()
    }
}

impl<'a> Survey<'a> {
    /// Finds the Regions that answer. No key is selected yet.
    pub(super) async fn open(client: &'a Client) -> Result<Self> {
        let answers = client.statuses_once_started(&[]).await?;
        let peers = answers.iter().flat_map(|(_, answer)| answer).flat_map(|status| &status.peers);
        let witnesses: Vec<&str> = peers.filter(|peer| peer.role == Role::Witness).map(|peer| &*peer.region).collect();

        let mut survey = Self { client, readers: Vec::new(), silent: Silent::new() };
        for (region, answer) in &answers {
            match answer {
                Ok(status) if status.role != Role::Witness => survey.readers.push(Reader::new(region.clone())),
                Err(error) if !witnesses.contains(&region.as_str()) => {
                    survey.silent.insert(region.to_string(), error.to_string());
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(survey)
    }

    /// Reads only the IDs of grants. With `even_if_outdated`, a Region whose store may be an older copy answers too.
    pub(super) fn list_grant_ids_only(&mut self, even_if_outdated: bool) {
        for reader in &mut self.readers {
            reader.grant_ids_only = true;
            reader.even_if_outdated = even_if_outdated;
        }
    }

    /// Fails unless a Region answers and can hold keys.
    pub(super) fn require(&self, region: &RegionName) -> Result<()> {
        match self.silent.get(region.as_str()) {
            Some(reason) => Err(ClientError::unavailable(reason)),
            None if self.readers.iter().any(|reader| reader.region == *region) => Ok(()),
            None => Err(ClientError::failed(format!("{region} is a witness, and holds no keys"))),
        }
    }

    /// Selects the keys that a request lists.
    pub(super) fn select(&mut self, request: &ListKeyPropertiesRequest) {
        self.readers.iter_mut().for_each(|reader| reader.requests.push_back(request.clone()));
    }

    /// Selects the keys that a name identifies, and returns pairs of a Region and a key ID. An alias is resolved in
    /// `region`, else in the Region of its ARN, else in every Region.
    pub(super) async fn select_named(
        &mut self,
        key: &str,
        region: Option<&RegionName>,
    ) -> Result<Vec<(String, String)>> {
        let home = match (region, aliases::region_of(key)) {
            (Some(region), _) => {
                aliases::check_region(self.client, key, region).await?;
                Some(region.clone())
            }
            (None, Some(own)) => Some(self.client.known(own.as_str())?),
            (None, None) => None,
        };
        home.iter().try_for_each(|home| self.require(home))?;

        let mut targets = Vec::new();
        let mut failure = ClientError::unavailable("no Region that holds keys answers");
        let regions = self.readers.iter().map(|reader| &reader.region);
        for region in regions.filter(|region| home.as_ref().is_none_or(|home| home == *region)) {
            let request = DescribeKeyRequest { key_id: key.to_owned() };
            match self.client.ask(region, self.client.inspection(region)?.inspect_key(request)).await {
                Ok(found) => {
                    targets.extend(found.view.and_then(|view| view.key).map(|key| (region.to_string(), key.key_id)))
                }
                Err(error) if error.is_refusal() => failure = error,
                Err(error) => return Err(error),
            }
        }
        if targets.is_empty() {
            return Err(if self.silent.is_empty() || home.is_some() { failure } else { self.not_found(key) });
        }

        for key_id in targets.iter().map(|(_, key_id)| key_id).collect::<BTreeSet<_>>() {
            self.select(&request_for(key_id));
        }
        Ok(targets)
    }

    /// Reads the one key that a name identifies.
    pub(super) async fn only(&mut self, key: &str, region: Option<&RegionName>) -> Result<Replicas> {
        aliases::only_key(key, &self.select_named(key, region).await?)?;
        self.next().await?.ok_or_else(|| self.not_found(key))
    }

    /// Returns the next selected key. A Region that fails counts as silent from then on.
    ///
    /// # Errors
    /// Fails when every Region refuses the operator.
    pub(super) async fn next(&mut self) -> Result<Option<Replicas>> {
        let client = self.client;
        let mut results = join_all(self.readers.iter_mut().map(|reader| reader.advance(client))).await;
        if results.iter().all(|result| result.as_ref().is_err_and(ClientError::is_refusal)) {
            return results.pop().transpose().map(|_| None);
        }

        for (reader, result) in self.readers.iter().zip(results) {
            self.silent.extend(result.err().map(|error| (reader.region.to_string(), error.to_string())));
        }
        self.readers.retain(|reader| !self.silent.contains_key(reader.region.as_str()));

        let Some(key_id) = self.readers.iter().filter_map(Reader::next_key_id).min().map(str::to_owned) else {
            return Ok(None);
        };
        let having = self.readers.iter_mut().filter(|reader| reader.next_key_id() == Some(&key_id));
        Ok(Replicas::of(having.filter_map(|reader| reader.page.pop_front()).collect()))
    }

    /// Returns the holders of a key that were not read.
    pub(super) fn silent_holders(&self, replicas: &Replicas) -> Silent {
        let unread = replicas
            .holders()
            .into_iter()
            .filter(|holder| self.readers.iter().all(|reader| reader.region.as_str() != *holder));
        let reason = |holder| {
            self.silent.get(holder).cloned().unwrap_or_else(|| format!("Region {holder} has no known address"))
        };
        unread.map(|holder| (holder.to_owned(), reason(holder))).collect()
    }

    pub(super) fn not_found(&self, key: &str) -> ClientError {
        let reasons: String = self.silent.values().flat_map(|reason| ["; ", reason]).collect();
        ClientError::unavailable(format!("no Region that answers has {key}{reasons}"))
    }
}

impl Reader {
    const fn new(region: RegionName) -> Self {
        Self {
            region,
            requests: VecDeque::new(),
            page: VecDeque::new(),
            grant_ids_only: false,
            even_if_outdated: false,
        }
    }

    fn next_key_id(&self) -> Option<&str> {
        self.page.front().map(|replica| replica.key.key_id.as_str())
    }

    /// Reads until the next key is complete, or none is left.
    async fn advance(&mut self, client: &Client) -> Result<()> {
        let region = &self.region;
        let form = ListKeyPropertiesRequest {
            grant_ids_only: self.grant_ids_only,
            even_if_outdated: self.even_if_outdated,
            ..Default::default()
        };

        while self.page.is_empty()
            && let Some(request) = self.requests.pop_front()
        {
            let request = ListKeyPropertiesRequest {
                grant_ids_only: form.grant_ids_only,
                even_if_outdated: form.even_if_outdated,
                ..request
            };
            let page = client.ask(region, client.inspection(region)?.list_key_properties(request.clone())).await?;
            self.page.extend(page.keys.into_iter().map(|key| Replica::new(region.as_str(), key)));
            if let Some(after_key_id) = text::non_empty(page.next_after) {
                self.requests.push_front(ListKeyPropertiesRequest { after_key_id, ..request });
            }
        }

        while let Some(replica) = self.page.front_mut()
            && replica.properties.has_more_grants
        {
            let Some(last) = replica.grant_ids().next_back() else { break };
            let key_id = replica.key.key_id.clone();
            let request = ListKeyPropertiesRequest { key_id, after_grant_id: last.to_string(), ..form.clone() };
            let mut page = client.ask(region, client.inspection(region)?.list_key_properties(request)).await?;
            let more = page.keys.pop().unwrap_or_default();

            let properties = &mut replica.properties;
            properties.grants.extend(more.grants);
            properties.grant_ids.extend(more.grant_ids);
            properties.has_more_grants = more.has_more_grants;
            properties.may_lack_changes |= more.may_lack_changes;
        }
        Ok(())
    }
}

/// Returns the ID of the key to which an alias points in a Region.
pub(super) async fn alias_target(client: &Client, region: &RegionName, alias_arn: &str) -> Result<Option<String>> {
    let request = ListKeyPropertiesRequest { without_access: true, ..request_for(alias_arn) };
    let mut page = client.ask(region, client.inspection(region)?.list_key_properties(request)).await?;
    Ok(page.keys.pop().and_then(|found| found.key).map(|key| key.key_id))
}

fn request_for(key: &str) -> ListKeyPropertiesRequest {
    ListKeyPropertiesRequest { key_id: key.to_owned(), ..Default::default() }
}

/// Returns an enabled key of the Regions `us` and `eu`, as one of them has it.
#[cfg(test)]
pub(super) fn example(region: &str) -> Replica {
    let key = KeySummary {
        key_id: "mrk-1".to_owned(),
        key_state: "Enabled".to_owned(),
        multi_region: true,
        primary_region: "us".to_owned(),
        replica_regions: vec!["eu".to_owned()],
        ..Default::default()
    };
    let policy = format!(r#"{{"Statement":[{{"Resource":"arn:aws:kms:{region}:1:key/mrk-1"}}]}}"#);
    Replica { region: region.to_owned(), key, properties: KeyProperties { policy, ..Default::default() } }
}
