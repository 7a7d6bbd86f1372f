//! `meridian residency`: which Regions may hold which keys, and where the material of a key has been.

mod changes;
mod report;
mod rule_file;

use super::cluster::ClusterArgs;
use crate::exit::Failure;
use crate::output::{self, Format};
use clap::{Args, Subcommand};
use futures::{StreamExt as _, TryStreamExt as _};
use kms_client::text::{counted, time};
use kms_client::{Client, Majority, paging};
use kms_core::control::ACCEPTED_MAX;
use kms_proto::cluster::v1 as pb;
use kms_types::RegionName;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Restrict which Regions can hold which keys, and report where key material has been.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  meridian residency put rules.toml                  show what changes, ask, then replace the rules
  meridian residency put none.toml --yes             a file without rules removes all of them
  meridian residency put rules.toml --accept-existing  keep keys that violate them, and record this
  meridian residency check rules.toml                what would violate these rules, in every Region
  meridian residency report alias/orders --output json > orders.json
  meridian residency verify orders.json

A rule file. Without rules every Region can hold every key. A key must satisfy all rules that apply
to it. A rule applies to the keys that match its accounts, tag and keys; a rule without them applies
to every key. A tag in one Region binds the key in all Regions:
  [[rule]]
  name = \"eu-customers\"
  accounts = [\"111122223333\"]
  tag = { key = \"data\", value = \"eu\" }
  allow = [\"eu-west-1\", \"eu-central-1\"]")]
pub(crate) struct ResidencyArgs {
    #[command(subcommand)]
    command: ResidencyCommand,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output format.
    #[arg(long, value_enum, default_value_t, global = true)]
    output: Format,
}

#[derive(Debug, Subcommand)]
enum ResidencyCommand {
    /// Replace the rules of the cluster.
    Put {
        /// Rule file (TOML).
        file: PathBuf,
        /// Keep keys that violate the new rules where they are, and record this. Keys are never deleted.
        #[arg(long)]
        accept_existing: bool,
        /// Refuse unless the rules in force have this version [default: the present version].
        #[arg(long, value_name = "VERSION")]
        expect_version: Option<u64>,
        /// Do not ask for confirmation. Without a terminal it is needed only when no rule would remain.
        #[arg(long)]
        yes: bool,
    },
    /// Show the rules in force.
    Describe,
    /// List keys that violate the rules, in every Region.
    Check {
        /// Rule file; the rules in force if none is named.
        file: Option<PathBuf>,
    },
    /// Report every Region that ever held each material version of a key, signed by the Regions.
    Report {
        /// Key ID, key ARN, alias name or alias ARN; a deleted key by ID or ARN.
        key: String,
    },
    /// Check the signatures of a report that was saved with `--output json`.
    Verify {
        /// The report.
        file: PathBuf,
    },
}

pub(crate) fn run(args: ResidencyArgs) -> anyhow::Result<()> {
    let client = args.cluster.connect()?;
    let format = args.output;
    super::runtime()?.block_on(async {
        match args.command {
            ResidencyCommand::Put { file, accept_existing, expect_version, yes } => {
                let rules = rule_file::read(&file)?;
                let majority = Majority::find(&client).await?;
                let expected_version = prepare(&client, &majority, &rules, expect_version, yes).await?;
                put(&client, &majority, rules, accept_existing, expected_version, format).await
            }
            ResidencyCommand::Describe => show(&client, format).await,
            ResidencyCommand::Check { file } => {
                let rules = file.as_deref().map(rule_file::read).transpose()?;
                check(&client, rules, format).await
            }
            ResidencyCommand::Report { key } => report::report(&client, &key, format).await,
            ResidencyCommand::Verify { file } => report::verify(&client, &file, format).await,
        }
    })
}

/// A violation and the Region in which it is.
type Found = (RegionName, pb::RuleViolation);

async fn in_force(client: &Client, region: &RegionName) -> anyhow::Result<pb::GetResidencyRulesResponse> {
    'read: loop {
        let mut pages = paging::pages(|first_rule: Option<u32>| async move {
            let first_rule = first_rule.unwrap_or_default();
            let request = pb::GetResidencyRulesRequest { paged: true, first_rule };
            let page = client.ask(region, client.residency(region)?.get_rules(request)).await?;
            let count = u32::try_from(page.rules.len()).unwrap_or(u32::MAX);
            let next = page.truncated.then(|| first_rule.saturating_add(count));
            Ok((page, next))
        });
        let mut whole = pages.try_next().await?.unwrap_or_default();
        while let Some(page) = pages.try_next().await? {
            if page.version != whole.version {
                // They were replaced in between.
                continue 'read;
            }
            whole.rules.extend(page.rules);
        }
        return Ok(whole);
    }
}

/// Asks every Region. Answers what violates the rules, what is kept out, and which Regions cannot be checked.
async fn violations(
    client: &Client,
    rules: Option<&[pb::Rule]>,
) -> anyhow::Result<(Vec<Found>, Vec<Found>, Vec<RegionName>)> {
    let (mut found, mut refused, mut silent) = (BTreeMap::new(), Vec::new(), Vec::new());
    for region in client.regions() {
        let mut pages = paging::pages(|after: Option<String>| async move {
            let rules = rules.map(|rules| pb::RuleList { rules: rules.to_vec() });
            let request = pb::CheckResidencyRulesRequest {
                rules,
                paged: true,
                after_key_id: after.unwrap_or_default(),
                all_holders: true,
            };
            let page = client.ask(region, client.residency(region)?.check_rules(request)).await?;
            let next = Some(page.next_after.clone()).filter(|after| !after.is_empty());
            Ok((page, next))
        });
        while let Some(page) = pages.next().await {
            match page {
                Ok(page) => {
                    // Several Regions may report the same violation.
                    for violation in page.violations {
                        let holder = RegionName::parse(&violation.region).unwrap_or_else(|_own| region.clone());
                        found.insert((holder, violation.key_id.clone(), violation.rule.clone()), violation);
                    }
                    refused.extend(page.refused.into_iter().map(|violation| (region.clone(), violation)));
                }
                Err(failure) if failure.is_unavailable() => {
                    output::note(format_args!("meridian: {failure}"));
                    silent.push(region.clone());
                }
                Err(failure) => return Err(failure.into()),
            }
        }
    }
    Ok((found.into_iter().map(|((region, ..), violation)| (region, violation)).collect(), refused, silent))
}

/// Shows what changes and asks; answers the version that may be replaced.
async fn prepare(
    client: &Client,
    majority: &Majority,
    rules: &[pb::Rule],
    expect_version: Option<u64>,
    yes: bool,
) -> anyhow::Result<u64> {
    let present = in_force(client, &majority.region()).await?;
    changes::warnings(rules, client.regions()).iter().for_each(output::note);
    changes::approve(&present.rules, rules, yes)?;
    Ok(expect_version.unwrap_or(present.version))
}

async fn put(
    client: &Client,
    majority: &Majority,
    rules: Vec<pb::Rule>,
    accept_existing: bool,
    expected_version: u64,
    format: Format,
) -> anyhow::Result<()> {
    let (found, _, silent) = violations(client, Some(&rules)).await?;
    if !silent.is_empty() {
        let names: Vec<_> = silent.iter().map(RegionName::as_str).collect();
        let names = names.join(", ");
        if !accept_existing {
            let message = format!("the keys in these Regions cannot be checked: {names}");
            return Err(Failure::unavailable(message).into());
        }
        output::note(format_args!("meridian: the keys in {names} were not checked; run `residency check` later"));
    }
    if found.len() > ACCEPTED_MAX {
        let message = format!("{} keys violate the rules, and at most {ACCEPTED_MAX} can be accepted", found.len());
        return Err(Failure::failed(message).into());
    }
    if !found.is_empty() && !accept_existing {
        output::line(table(&found));
        let message =
            "existing keys violate the rules, nothing was changed; --accept-existing leaves them where they are";
        return Err(Failure::failed(message).into());
    }
    let accepted = found.iter().map(|(region, violation)| pb::AcceptedKey {
        key_id: violation.key_id.clone(),
        region: region.to_string(),
        rule: violation.rule.clone(),
    });
    let request = &pb::PutResidencyRulesRequest { expected_version, rules, accepted: accepted.collect() };
    let put =
        |region| async move { client.change(&region, client.residency(&region)?.put_rules(request.clone())).await };
    let version = majority.change(put).await?.version;
    match format {
        Format::Json => output::json(&json!({ "version": version, "accepted": as_json(&found) })),
        Format::Table => {
            output::line(format_args!(
                "The residency rules are at version {version}; {} accepted.",
                counted(found.len(), "key")
            ));
            Ok(())
        }
    }
}

async fn show(client: &Client, format: Format) -> anyhow::Result<()> {
    let rules = in_force(client, &client.newest().await?).await?;
    if format == Format::Json {
        let accepted = rules.accepted.iter().map(
            |a| json!({ "key_id": a.key_id, "region": a.region, "rule": Some(&a.rule).filter(|it| !it.is_empty()) }),
        );
        return output::json(&json!({
            "version": rules.version,
            "put_at_ms": rules.put_at_ms,
            "put_by": rules.put_by,
            "rules": rules.rules.iter().map(rule_file::as_json).collect::<Vec<_>>(),
            "accepted": accepted.collect::<Vec<_>>(),
        }));
    }
    if rules.version == 0 {
        output::line("There are no residency rules: every Region may hold every key.");
        return Ok(());
    }
    output::line(format_args!("Version {}, put {} through {}", rules.version, time(rules.put_at_ms), rules.put_by));
    let any = |texts: &[String]| if texts.is_empty() { "any".to_owned() } else { output::list(texts, ",") };
    let rows = rules.rules.iter().map(|rule| {
        let tag = rule.tag.as_ref().map_or_else(|| "any".to_owned(), |tag| format!("{}={}", tag.key, tag.value));
        vec![rule.name.clone(), any(&rule.accounts), tag, any(&rule.keys), rule.allow.join(",")]
    });
    let least = &[("RULE", 16), ("ACCOUNTS", 12), ("TAG", 14), ("KEYS", 14)];
    let header = ["RULE", "ACCOUNTS", "TAG", "KEYS", "ALLOWED REGIONS"];
    output::line(output::Fit { least, optional: &[] }.table(&header, rows));
    output::lines(rules.accepted.iter().map(|pb::AcceptedKey { key_id, region, rule }| {
        let rule = if rule.is_empty() { "every rule" } else { rule };
        format!("Accepted: {key_id} in {region}, against {rule}")
    }));
    Ok(())
}

async fn check(client: &Client, rules: Option<Vec<pb::Rule>>, format: Format) -> anyhow::Result<()> {
    let (found, refused, silent) = violations(client, rules.as_deref()).await?;
    let names: Vec<_> = silent.iter().map(ToString::to_string).collect();
    match format {
        Format::Json => {
            output::json(&json!({ "violations": as_json(&found), "refused": as_json(&refused), "unreachable": names }))?
        }
        Format::Table if found.is_empty() && !names.is_empty() => {}
        Format::Table if found.is_empty() => output::line("No key violates the rules."),
        Format::Table => output::line(table(&found)),
    }
    if format == Format::Table {
        output::lines(refused.iter().map(|(region, it)| format!("{region} keeps out {}: rule {}", it.key_id, it.rule)));
    }
    if !names.is_empty() {
        return Err(
            Failure::unavailable(format!("the keys in these Regions cannot be checked: {}", names.join(", "))).into()
        );
    }
    if refused.is_empty() && found.iter().all(|(_, violation)| violation.accepted) {
        return Ok(());
    }
    Err(Failure::failed("keys violate the residency rules").into())
}

fn table(found: &[Found]) -> String {
    let rows = found.iter().map(|(region, violation)| {
        let accepted = if violation.accepted { "yes" } else { "no" };
        vec![region.to_string(), violation.key_id.clone(), violation.rule.clone(), accepted.to_owned()]
    });
    output::table(&["REGION", "KEY", "RULE", "ACCEPTED"], rows)
}

fn as_json(found: &[Found]) -> Vec<Value> {
    let one = |(region, v): &Found| json!({ "region": region.as_str(), "key_id": v.key_id, "rule": v.rule, "accepted": v.accepted });
    found.iter().map(one).collect()
}
