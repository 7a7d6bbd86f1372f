//! The settings that a new node takes over from the running ones.
//!
//! Operators edit `node.toml` on the machines, so the copies beside the cluster file may be out of date.

use crate::Note;
use futures::future::join_all;
use kms_client::members::{Member, MemberList};
use kms_client::{Client, ClientError, ErrorKind, Role, Standing};
use kms_node::config::Setting;
use kms_proto::cluster::v1::{ListSettingsRequest, NodeSetting};
use kms_types::RegionName;
use std::collections::BTreeSet;
use toml::Value;

/// Settings for a new node.
#[derive(Debug)]
pub(super) struct Inherited {
    pub(super) settings: Vec<Setting>,
    /// The settings of the nodes' own machines, which the new node does not get.
    pub(super) local: Vec<Setting>,
    /// Whether they come from the Region's own former node.
    pub(super) are_own: bool,
}

/// Returns the settings of the Region's former node if it answers, and otherwise those of most Regions.
///
/// # Errors
/// Fails when no Region reports its settings.
pub(super) async fn ask(
    client: &Client,
    members: &MemberList,
    region: &RegionName,
    note: Note,
) -> anyhow::Result<Inherited> {
    let is_source = |member: &&Member| member.standing == Standing::Present && member.reachable;
    let asked = members.members.iter().filter(is_source);
    let answers = join_all(asked.map(|member| async move { (member, of(client, member, region).await) })).await;
    let (mut sources, mut of_witnesses, mut local) = (Vec::new(), Vec::new(), Vec::new());
    for (member, answer) in answers {
        match answer {
            Ok((settings, local)) if member.region == region.as_str() => {
                return Ok(Inherited { settings, local, are_own: true });
            }
            Ok((settings, _)) if member.role == Role::Witness => of_witnesses.push(settings),
            Ok((settings, of_machine)) => {
                sources.push(settings);
                local.extend(of_machine);
            }
            Err(error) => note(format!("The settings of {} are unknown: {error:#}", member.region)),
        }
    }
    if sources.is_empty() {
        sources = of_witnesses;
    }
    if sources.is_empty() {
        return Err(ClientError::new(
            ErrorKind::Unavailable,
            "no Region reports the cluster's settings; nothing was changed",
        )
        .into());
    }
    let (settings, differing) = most_common(&sources);
    if !differing.is_empty() {
        note(format!("These settings differ between Regions; check the new node's: {}", differing.join(", ")));
    }
    Ok(Inherited { settings, local, are_own: false })
}

/// Returns the settings of a member, for a node of the Region `target`, and those of its machine.
async fn of(client: &Client, member: &Member, target: &RegionName) -> anyhow::Result<(Vec<Setting>, Vec<Setting>)> {
    let region = client.known(&member.region)?;
    let mut service = client.members(&region)?;
    let answer = tokio::time::timeout(client.answer_timeout() / 2, service.list_settings(ListSettingsRequest {})).await;
    let answer = answer?.map_err(|status| ClientError::from_status(&region, &status))?.into_inner();
    let parse_all = |settings: Vec<NodeSetting>| settings.into_iter().map(parse).collect::<anyhow::Result<Vec<_>>>();
    let local = parse_all(answer.local)?;

    let mut settings = parse_all(answer.settings)?;
    settings.retain(|setting: &Setting| Setting::is_passed_on(&setting.key));
    for setting in &mut settings {
        if let ("backup.directory", Value::String(folder)) = (setting.key.as_str(), &mut setting.value) {
            *folder = folder.replace(region.as_str(), target.as_str());
        }
    }
    Ok((settings, local))
}

fn parse(setting: NodeSetting) -> anyhow::Result<Setting> {
    Ok(Setting {
        key: setting.key,
        value: setting.value.parse()?,
        files: setting.files,
        file_names: setting.file_names,
    })
}

/// Returns each setting that at least half of the Regions have, with its most common value, and the keys that differ.
fn most_common(sources: &[Vec<Setting>]) -> (Vec<Setting>, Vec<&str>) {
    // The times of the control log depend on each other, so they all come from one Region.
    fn group(setting: &Setting) -> &str {
        if setting.key.starts_with("raft.") { "raft" } else { &setting.key }
    }
    let (mut chosen, mut differing) = (Vec::new(), Vec::new());
    for name in sources.iter().flatten().map(group).collect::<BTreeSet<&str>>() {
        let all = sources.iter().map(|source| source.iter().filter(|it| group(it) == name).collect::<Vec<_>>());
        let set: Vec<Vec<&Setting>> = all.filter(|settings| !settings.is_empty()).collect();
        let count = |settings: &Vec<&Setting>| set.iter().filter(|other| *other == settings).count();
        // Of equal counts, the first Region's.
        let Some(common) = set.iter().rev().max_by_key(|settings| count(settings)) else { continue };
        if count(common) < sources.len() {
            differing.push(name);
        }
        if set.len() * 2 >= sources.len() {
            chosen.extend(common.iter().copied().cloned());
        }
    }
    (chosen, differing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(values: &[(&str, i64)]) -> Vec<Setting> {
        let setting = |(key, it): &(&str, i64)| Setting::without_files((*key).to_owned(), (*it).into());
        values.iter().map(setting).collect()
    }

    #[test]
    fn the_most_common_value_counts_and_one_of_two_regions_is_enough() {
        let three =
            [source(&[("a", 1), ("b", 1), ("c", 1)]), source(&[("a", 2), ("c", 1)]), source(&[("a", 2), ("c", 1)])];
        assert_eq!(most_common(&three), (source(&[("a", 2), ("c", 1)]), vec!["a", "b"]));
        let two = [source(&[("raft.x", 1), ("raft.y", 1)]), source(&[("b", 1), ("raft.x", 2), ("raft.z", 2)])];
        assert_eq!(most_common(&two).0, source(&[("b", 1), ("raft.x", 1), ("raft.y", 1)]));
    }
}
