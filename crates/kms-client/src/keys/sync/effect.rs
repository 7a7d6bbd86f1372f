//! Asks a Region who gains and loses access by the steps of a change.

use super::{Effect, Step, step};
use crate::keys::survey::Replica;
use crate::keys::who_can::{self, Access};
use crate::{Client, Result};
use kms_proto::cluster::v1::{ListKeyAccessRequest, ProposedKey};
use kms_types::{GrantOperation, RegionName};
use std::collections::BTreeMap;

/// Returns the effect of steps on their key, and on the keys from which they take an alias.
pub(super) async fn of_steps(
    client: &Client,
    region: &RegionName,
    key_id: &str,
    target: Option<&Replica>,
    steps: &[Step],
) -> Result<Effect> {
    let (proposed, grants_not_evaluated) = step::result_of(steps, target);
    let request = proposal(key_id, proposed);
    let before = if target.is_some() { access_before(client, region, &request).await? } else { Vec::new() };
    let after = who_can::read(client, region, request).await?.access;
    let mut effect = Effect {
        gains: who_can::beyond(&after, &before),
        losses: who_can::beyond(&before, &after),
        grants_not_evaluated,
    };

    let mut taken = BTreeMap::<_, Vec<_>>::new();
    for step in steps {
        if let Step::UpdateAlias { alias, former_key_id } = step {
            taken.entry(former_key_id).or_default().push(alias.as_str());
        }
    }
    for (former_key_id, aliases) in taken {
        add_former_key(client, region, former_key_id, &aliases, &mut effect).await?;
    }
    Ok(effect)
}

/// Adds the effect on a key that loses aliases. Policies can test them, and every user of the key may name it by one.
async fn add_former_key(
    client: &Client,
    region: &RegionName,
    key_id: &str,
    aliases: &[&str],
    effect: &mut Effect,
) -> Result<()> {
    let Some(former) = Replica::read_without_grants(client, region, key_id).await? else { return Ok(()) };
    let deletions: Vec<Step> = aliases.iter().map(|alias| Step::DeleteAlias((*alias).to_owned())).collect();
    let request = proposal(key_id, step::result_of(&deletions, Some(&former)).0);
    let before = access_before(client, region, &request).await?;
    let after = who_can::read(client, region, request).await?.access;

    let is_former_key = format!("the key is {key_id}");
    effect.gains.extend(only_if(&is_former_key, who_can::beyond(&after, &before)));
    effect.losses.extend(only_if(&is_former_key, who_can::beyond(&before, &after)));

    let mut by_alias = who_can::beyond(&before, &[]);
    for access in &mut by_alias {
        access.operations.retain(|operation| accepts_alias(operation));
    }
    by_alias.retain(|access| !access.operations.is_empty());
    effect.losses.extend(only_if(&format!("the request names the key {key_id} as {}", aliases.join(" or ")), by_alias));
    Ok(())
}

fn proposal(key_id: &str, proposed: ProposedKey) -> ListKeyAccessRequest {
    ListKeyAccessRequest { key_id: key_id.to_owned(), proposed: Some(proposed), ..Default::default() }
}

async fn access_before(client: &Client, region: &RegionName, request: &ListKeyAccessRequest) -> Result<Vec<Access>> {
    let request = ListKeyAccessRequest { before_proposal: true, ..request.clone() };
    Ok(who_can::read(client, region, request).await?.access)
}

fn only_if(condition: &str, mut entries: Vec<Access>) -> Vec<Access> {
    for entry in &mut entries {
        entry.conditions.insert(0, condition.to_owned());
    }
    entries
}

fn accepts_alias(operation: &str) -> bool {
    !matches!(GrantOperation::parse(operation), Err(_) | Ok(GrantOperation::CreateGrant | GrantOperation::RetireGrant))
}
