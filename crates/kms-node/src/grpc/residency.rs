//! `meridian.cluster.v1.Residency`: the residency rules of the cluster, and what this Region states of a key's
//! whereabouts.

use super::pages::page;
use super::recording::Call;
use super::status;
use crate::node::handles::Handles;
use kms_audit::{Elements, Signer as _};
use kms_core::control::{
    ACCEPTED_MAX, ControlBody, ControlOutcome, KeyHistory, PutResidencyRules, Refusal, ResidencyException,
    ResidencyRule, ResidencyRules,
};
use kms_proto::cluster::v1 as pb;
use kms_proto::cluster::v1::residency_server::Residency;
use kms_proto::control_codec::{ResidencyStatement, STATEMENT_LABEL, encode_statement};
use kms_service::{AuditDetails, Committed, ControlLog as _, ControlLogError};
use kms_types::{AccountId, KeyId, KeyRef, RegionName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// How long a statement waits for the newest entries of the log before it states what is here.
const CATCH_UP: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct ResidencyService {
    handles: Arc<Handles>,
}

impl ResidencyService {
    /// Answers for a node.
    pub(crate) fn new(handles: Arc<Handles>) -> Self {
        Self { handles }
    }

    fn rules_in_force(&self) -> Option<Arc<ResidencyRules>> {
        self.handles.service.published().read(|_, control| control.residency().cloned())
    }

    /// Finds the key of a report; a deleted one by its history.
    async fn key_id(&self, reference: &str) -> Result<KeyId, Status> {
        let named = named_key(reference);
        let known =
            |key_id: &KeyId| self.handles.service.published().read(|_, control| control.history(key_id).is_some());
        match named.filter(known) {
            Some(key_id) => Ok(key_id),
            None => {
                let found = self.handles.service.find_for_operator(reference).await;
                found.map(|found| found.key_id).map_err(|error| status::from_kms(&error))
            }
        }
    }

    async fn propose(&self, details: &AuditDetails, body: PutResidencyRules) -> Result<u64, Status> {
        let version = body.expected_version.saturating_add(1);
        let committed = self.handles.control.propose(ControlBody::PutResidencyRules(body)).await;
        if let Ok(Committed { outcome: ControlOutcome::Done, index: Some(index) }) = &committed {
            details.committed_at(*index);
        }
        match committed.map(|committed| committed.outcome) {
            Ok(ControlOutcome::Done) => Ok(version),
            Ok(ControlOutcome::Refused(refusal @ Refusal::Malformed)) => {
                Err(Status::invalid_argument(refusal.to_string()))
            }
            Ok(ControlOutcome::Refused(refusal)) => Err(Status::failed_precondition(refusal.to_string())),
            Err(error @ ControlLogError::NoMajority { .. }) => Err(Status::unavailable(error.to_string())),
            Err(error @ ControlLogError::EarlierVersions) => Err(Status::failed_precondition(error.to_string())),
            Err(error @ ControlLogError::Stopped) => Err(Status::internal(error.to_string())),
        }
    }

    fn state(&self, key_id: KeyId) -> Result<ResidencyStatement, Status> {
        let handles = &self.handles;
        // Before the states: they hold everything up to this index, and perhaps more.
        let applied_index = handles.control.status().applied;
        let (history, present) = handles.service.published().read(|regional, control| {
            let record = regional.key(&key_id);
            let present = record.iter().flat_map(|r| &r.materials).filter(|m| m.is_present()).map(|m| m.material_id);
            let set = control.key_set(&key_id).map(AsRef::as_ref);
            let history = control.history(&key_id).map(|history| KeyHistory::clone(history));
            // A key without changes since histories exist has its holders in the key set.
            (history.or_else(|| set.map(KeyHistory::of_key_set)), present.collect())
        });
        let history = history.ok_or_else(|| {
            Status::failed_precondition(
                "the control log does not know the key: a single-Region key never leaves its Region",
            )
        })?;
        let region = handles.service.region().clone();
        let stated_at = handles.clock.now();
        let cluster_id = handles.member.cluster_id.clone();
        Ok(ResidencyStatement { cluster_id, region, applied_index, stated_at, history, present })
    }
}

impl Residency for ResidencyService {
    async fn get_rules(
        &self,
        request: Request<pb::GetResidencyRulesRequest>,
    ) -> Result<Response<pb::GetResidencyRulesResponse>, Status> {
        let pb::GetResidencyRulesRequest { first_rule, .. } = request.into_inner();
        let Some(rules) = self.rules_in_force() else {
            return Ok(Response::new(pb::GetResidencyRulesResponse::default()));
        };
        let first = usize::try_from(first_rule).unwrap_or(usize::MAX);
        let (listed, truncated) = page(rules.rules.iter().skip(first).map(rule));
        let accepted = rules.accepted.iter().filter(|_| !truncated);
        Ok(Response::new(pb::GetResidencyRulesResponse {
            version: rules.version,
            put_at_ms: rules.put_at.millis(),
            put_by: rules.put_by.to_string(),
            rules: listed,
            accepted: accepted
                .map(|it| pb::AcceptedKey {
                    key_id: it.key_id.to_string(),
                    region: it.region.to_string(),
                    rule: it.rule.clone().unwrap_or_default(),
                })
                .collect(),
            truncated,
        }))
    }

    async fn check_rules(
        &self,
        request: Request<pb::CheckResidencyRulesRequest>,
    ) -> Result<Response<pb::CheckResidencyRulesResponse>, Status> {
        let service = &self.handles.service;
        if !self.handles.is_witness() && self.handles.may_lack_keys() {
            return Err(Status::unavailable("it may lack some of its keys; `meridian status` shows what it waits for"));
        }
        let pb::CheckResidencyRulesRequest { rules, after_key_id, all_holders, .. } = request.into_inner();
        let after = Some(after_key_id).filter(|id| !id.is_empty()).map(|id| KeyId::parse(&id)).transpose();
        let after = after.map_err(|_invalid| Status::invalid_argument("after_key_id is not a key ID"))?;
        let rules = match rules {
            None => self.rules_in_force(),
            Some(list) => Some(Arc::new(ResidencyRules {
                version: 0,
                put_at: self.handles.clock.now(),
                put_by: service.region().clone(),
                rules: parse_rules(&list.rules)?,
                accepted: BTreeSet::new(),
            })),
        };
        let violations = rules.as_ref().map(|rules| {
            let limit = ACCEPTED_MAX.saturating_add(1);
            let found = service.residency_violations(rules, all_holders, after.as_ref(), limit).into_iter();
            let other = |region: RegionName| Some(region).filter(|region| region != service.region());
            found.map(|found| (found.key_id, found.rule, found.accepted, other(found.region))).collect()
        });
        let mut refused: Vec<Violation> =
            service.published().refused_residency().into_iter().map(|(id, rule)| (id, rule, false, None)).collect();
        refused.sort_unstable();
        refused.retain(|(key_id, ..)| after.is_none_or(|after| *key_id > after));
        let listed = list_violations(violations.unwrap_or_default(), refused);
        Ok(Response::new(listed))
    }

    async fn put_rules(
        &self,
        request: Request<pb::PutResidencyRulesRequest>,
    ) -> Result<Response<pb::PutResidencyRulesResponse>, Status> {
        let put = async |request: pb::PutResidencyRulesRequest, details: Arc<AuditDetails>| {
            let (rules, accepted) = (parse_rules(&request.rules)?, parse_accepted(&request.accepted)?);
            let body = PutResidencyRules { expected_version: request.expected_version, rules, accepted };
            let version = self.propose(&details, body).await?;
            Ok(pb::PutResidencyRulesResponse { version })
        };
        Call::change("PutResidencyRules", Elements::new())
            .make_and_show(&self.handles, request, put, |_| Elements::new())
            .await
    }

    async fn state_history(
        &self,
        request: Request<pb::StateHistoryRequest>,
    ) -> Result<Response<pb::StateHistoryResponse>, Status> {
        // A Region that is cut off reports its own state; the index shows how recent that is.
        let _as_far_as_it_goes = self.handles.control.read_barrier(CATCH_UP).await;
        let key_id = self.key_id(&request.into_inner().key_id).await?;
        let statement = encode_statement(&self.state(key_id)?);
        let signed = self.handles.member.signer.sign(&[STATEMENT_LABEL, &statement].concat());
        let signature = signed.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(pb::StateHistoryResponse {
            statement,
            signing_key_id: signature.key.as_bytes().to_vec(),
            signature: signature.bytes,
        }))
    }

    async fn list_signing_keys(
        &self,
        _: Request<pb::ListSigningKeysRequest>,
    ) -> Result<Response<pb::ListSigningKeysResponse>, Status> {
        let keys = self.handles.service.published().read(|_, control| {
            let keys = control.regions().flat_map(|line| {
                let all =
                    line.former_signing_keys.iter().chain([&line.signing_public_key]).filter(|key| !key.is_empty());
                all.map(|key| pb::RegionSigningKey { region: line.region.to_string(), public_key: key.clone() })
            });
            keys.collect()
        });
        Ok(Response::new(pb::ListSigningKeysResponse { keys }))
    }
}

/// A key, the rule against which it is in a Region, whether that was accepted, and the Region unless it is this one.
type Violation = (KeyId, String, bool, Option<RegionName>);

/// Lists violations and refused keys, both by key ID. A page ends for both where the first of them is cut.
fn list_violations(mut found: Vec<Violation>, mut refused: Vec<Violation>) -> pb::CheckResidencyRulesResponse {
    let last_of =
        |list: &[Violation]| list.get(ACCEPTED_MAX).and(list.get(ACCEPTED_MAX.saturating_sub(1))).map(|(id, ..)| *id);
    let end = last_of(&found).into_iter().chain(last_of(&refused)).min();
    if let Some(end) = end {
        found.retain(|(key_id, ..)| *key_id <= end);
        refused.retain(|(key_id, ..)| *key_id <= end);
    }

    let one = |(key_id, rule, accepted, region): Violation| {
        let region = region.map(|region| region.to_string()).unwrap_or_default();
        pb::RuleViolation { key_id: key_id.to_string(), rule, accepted, region }
    };
    pb::CheckResidencyRulesResponse {
        violations: found.into_iter().map(one).collect(),
        truncated: end.is_some(),
        refused: refused.into_iter().map(one).collect(),
        next_after: end.map(|key_id| key_id.to_string()).unwrap_or_default(),
    }
}

fn rule(rule: &ResidencyRule) -> pb::Rule {
    pb::Rule {
        name: rule.name.clone(),
        accounts: rule.accounts.iter().map(ToString::to_string).collect(),
        tag: rule.tag.as_ref().map(|(key, value)| pb::RuleTag { key: key.clone(), value: value.clone() }),
        keys: rule.keys.iter().map(ToString::to_string).collect(),
        allow: rule.allow.iter().map(ToString::to_string).collect(),
    }
}

fn parse_rules(rules: &[pb::Rule]) -> Result<Vec<ResidencyRule>, Status> {
    let rules: Vec<ResidencyRule> = rules.iter().map(parse_rule).collect::<Result<_, _>>()?;
    ResidencyRules::check(&rules).map_err(Status::invalid_argument)?;
    Ok(rules)
}

fn parse_rule(rule: &pb::Rule) -> Result<ResidencyRule, Status> {
    let wrong = |what: &str| Status::invalid_argument(format!("rule {}: {what}", rule.name));
    let account = |text: &String| AccountId::parse(text).map_err(|_form| wrong("an account has 12 digits"));
    let key = |text: &String| named_key(text).ok_or_else(|| wrong("a key is named by its ID or ARN"));
    let region = |text: &String| RegionName::parse(text).map_err(|_form| wrong("not a Region name"));
    Ok(ResidencyRule {
        name: rule.name.clone(),
        accounts: rule.accounts.iter().map(account).collect::<Result<_, _>>()?,
        tag: rule.tag.as_ref().map(|tag| (tag.key.clone(), tag.value.clone())),
        keys: rule.keys.iter().map(key).collect::<Result<_, _>>()?,
        allow: rule.allow.iter().map(region).collect::<Result<_, _>>()?,
    })
}

/// Returns the key that an ID or an ARN names.
fn named_key(reference: &str) -> Option<KeyId> {
    match KeyRef::parse(reference) {
        Ok(KeyRef::Id(key_id)) => Some(key_id),
        Ok(KeyRef::Arn(arn)) => Some(arn.key_id),
        Ok(KeyRef::Alias(_) | KeyRef::AliasArn(_)) | Err(_) => None,
    }
}

/// Parses exceptions. Earlier versions cannot read one that `names_rules`.
fn parse_accepted(keys: &[pb::AcceptedKey]) -> Result<BTreeSet<ResidencyException>, Status> {
    let wrong = || Status::invalid_argument("accepted: not a key ID or not a Region name");
    let parse = |key: &pb::AcceptedKey| {
        let key_id = KeyId::parse(&key.key_id).map_err(|_form| wrong())?;
        let rule = Some(key.rule.clone()).filter(|rule| !rule.is_empty());
        Ok(ResidencyException { key_id, region: RegionName::parse(&key.region).map_err(|_form| wrong())?, rule })
    };
    keys.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_of_violations_hold_every_key_once() {
        let ids: Vec<KeyId> = (0..3 * ACCEPTED_MAX)
            .map(|number| KeyId::parse(&format!("00000000-0000-4000-8000-{number:012x}")).unwrap())
            .collect();
        let violation = |id: &KeyId| (*id, "rule".to_owned(), false, None);
        // Every second key is refused, and every third is in the Region.
        let after = |step: usize, after: Option<KeyId>| -> Vec<Violation> {
            ids.iter().step_by(step).filter(|id| after.is_none_or(|after| **id > after)).map(violation).collect()
        };
        let (mut seen, mut last) = ([Vec::new(), Vec::new()], None);
        loop {
            let page = list_violations(after(3, last), after(2, last));
            assert!(page.violations.len() <= ACCEPTED_MAX && page.refused.len() <= ACCEPTED_MAX);
            seen[0].extend(page.violations.into_iter().map(|v| v.key_id));
            seen[1].extend(page.refused.into_iter().map(|v| v.key_id));
            assert_eq!(page.truncated, !page.next_after.is_empty());
            if page.next_after.is_empty() {
                break;
            }
            last = Some(KeyId::parse(&page.next_after).unwrap());
        }
        for (seen, step) in seen.iter().zip([3, 2]) {
            let expected: Vec<String> = ids.iter().step_by(step).map(ToString::to_string).collect();
            assert_eq!(*seen, expected);
        }
    }
}
