//! `meridian restore --test`: restores each Region of a backup into a throwaway cluster, and reports what came back.

use super::{RestoreArgs, read_file, read_folder, regions_in, unreadable};
use crate::cli::{server_runtime, signals};
use crate::exit::Failure;
use crate::output::{self, Format};
use kms_client::restore::{self, Findings, Input, Options, Plan};
use kms_client::text::{counted, time};
use kms_client::{Client, Cluster};
use kms_crypto::BackupIdentity;
use kms_node::hardening;
use kms_node::node::system::SystemEntropy;
use kms_node::node::trial::{KeyUse, Trial};
use kms_proto::cluster::v1::ItemFate;
use kms_types::{ClusterId, RegionName};
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use tokio_util::sync::CancellationToken;

/// Most failures that the text names for one Region; JSON has all.
const NAMED_MAX: usize = 100;

/// What came back for one Region.
#[derive(Debug, Serialize)]
struct Tested {
    cluster_id: String,
    /// The ID for `--source-cluster`; `None` for a single file.
    source_cluster: Option<String>,
    region: String,
    last_written_at: String,
    keys: usize,
    keys_used: usize,
    versions_used: usize,
    /// Imported keys that lacked material when the backup was written, or whose material has expired since.
    keys_awaiting_import: Vec<String>,
    /// Keys that were still being created.
    keys_without_material: Vec<String>,
    aliases: usize,
    grants: usize,
    /// Grants whose grantee was deleted.
    grants_left_out: u64,
    /// Users, roles, access keys, policies and residency rules.
    shared: Vec<String>,
    /// What did not return or did not work, with the reason.
    failures: BTreeMap<String, String>,
    damage: Vec<String>,
    files_for_other_recipient: Vec<String>,
}

pub(super) fn run(args: &RestoreArgs, identity: &BackupIdentity) -> anyhow::Result<()> {
    hardening::harden_process();
    let runtime = server_runtime()?;
    let interrupted = runtime.block_on(async { signals::listen() })?.shutdown;
    let is_wanted = |region: &RegionName| args.to.as_ref().is_none_or(|to| to == region.as_str());

    let (mut tested, mut members) = (Vec::new(), BTreeSet::new());
    let mut test = |cluster_id: &ClusterId, region: &RegionName, input: Input, source_cluster| {
        let options = Options { new_cluster: true, source_cluster, ..Options::default() };
        let outcome = runtime.block_on(test_region(cluster_id, region, input, options, identity, &interrupted))?;
        if args.output == Format::Table {
            outcome.print();
        }
        tested.push(outcome);
        anyhow::Ok(())
    };
    if args.file.is_dir() {
        for files in regions_in(&args.file)?.iter().filter(|files| is_wanted(&files.region)) {
            let folder = read_folder(files, identity, false)?;
            if let Some(newest) = folder.backups.last() {
                members.extend(newest.signed.header.regions.iter().map(ToString::to_string));
            }

            // After a total loss, a folder has the files of the lost cluster and of its successor.
            let clusters = match args.source_cluster {
                Some(named) => vec![Some(named)],
                None => restore::clusters_in(&folder, |_| true).iter().map(|cluster| cluster.keys.name()).collect(),
            };

            let mut unused = Some(folder);
            for cluster in clusters {
                let folder = unused.take().map_or_else(|| read_folder(files, identity, false), Ok)?;
                test(&files.cluster_id, &files.region, Input::Folder(Box::new(folder), Box::default()), cluster)?;
            }
        }
    } else {
        let backup = read_file(&args.file, identity)?;
        let (cluster_id, region) = (backup.signed.header.cluster_id.clone(), backup.signed.header.region.clone());
        members.extend(backup.signed.header.regions.iter().map(ToString::to_string));
        if is_wanted(&region) {
            test(&cluster_id, &region, Input::File(Box::new(backup)), args.source_cluster)?;
        }
    }

    if tested.is_empty() {
        let to = args.to.as_deref().unwrap_or("any Region");
        return Err(Failure::failed(format!("{} has no backup of {to}", args.file.display())).into());
    }
    members.retain(|member| tested.iter().all(|outcome| outcome.region != *member));
    conclude(&tested, &members, args.output)
}

async fn test_region(
    cluster_id: &ClusterId,
    region: &RegionName,
    input: Input,
    options: Options,
    identity: &BackupIdentity,
    interrupted: &CancellationToken,
) -> anyhow::Result<Tested> {
    let trial = Trial::start(cluster_id, region).await?;
    let work = async {
        let endpoints = vec![(region.clone(), trial.address().to_string())];
        let client = Client::new(Cluster { cluster_id: cluster_id.clone(), endpoints, tls: trial.operator() })?;
        let plan = restore::plan(&client, region, input, options).await?;
        let report = restore::apply(&client, &plan, identity, &SystemEntropy).await?;
        Ok(Tested::of(cluster_id, &plan, &report, &trial.use_keys().await?))
    };

    let outcome = interrupted.run_until_cancelled(Box::pin(work)).await;
    trial.stop().await?;
    outcome.unwrap_or_else(|| Err(Failure::failed("the restore test was interrupted; nothing is left of it").into()))
}

/// Prints the verdict, and fails unless everything has come back. `untested` has the other Regions of the cluster.
fn conclude(tested: &[Tested], untested: &BTreeSet<String>, format: Format) -> anyhow::Result<()> {
    let damage: Vec<String> = tested.iter().flat_map(|region| region.damage.clone()).collect();
    let locked: Vec<String> = tested.iter().flat_map(|region| region.files_for_other_recipient.clone()).collect();
    let failures: usize = tested.iter().map(|region| region.failures.len()).sum();
    let has_passed = failures == 0 && damage.is_empty() && locked.is_empty();

    if format == Format::Json {
        output::json(&json!({ "passed": has_passed, "regions": tested, "regions_not_tested": untested }))?;
    } else {
        for region in untested {
            output::line(format_args!("{region} is NOT tested. Run the test on its backup too."));
        }
        if has_passed {
            output::line("The restore test has passed. Its cluster is gone, and the backup is unchanged.");
        }
    }

    unreadable("the restore test has failed: ", &damage, &locked)?;
    if failures > 0 {
        return Err(Failure::failed(format!("the restore test has {}", counted(failures as u64, "failure"))).into());
    }
    Ok(())
}

impl Tested {
    fn of(cluster_id: &ClusterId, plan: &Plan, report: &Findings, uses: &[KeyUse]) -> Self {
        let awaiting_import: Vec<String> =
            uses.iter().filter(|key| key.awaits_import).map(|key| key.key_id.to_string()).collect();

        // Later entries replace earlier ones, so each key gets its most exact reason.
        let mut failures = BTreeMap::new();
        failures.extend(
            report.returning.iter().map(|key_id| (key_id.clone(), "it is missing after the restore".to_owned())),
        );
        for key in uses {
            match &key.failure {
                Some(reason) => failures.insert(key.key_id.to_string(), reason.clone()),
                None => failures.remove(key.key_id.as_str()),
            };
        }
        for key_id in report.lacking_material.iter().filter(|key_id| !awaiting_import.contains(key_id)) {
            failures.insert(key_id.clone(), "the backup lacks one of its versions".to_owned());
        }
        failures.extend(report.obstacles.clone());
        if plan.is_partial {
            failures.insert(plan.region.to_string(), super::PARTIAL.to_owned());
        }

        let folder = plan.folder.clone().unwrap_or_default();
        Self {
            cluster_id: cluster_id.to_string(),
            source_cluster: plan.options.source_cluster.map(|id| id.to_string()),
            region: plan.region.to_string(),
            last_written_at: time(plan.written_at.millis()),
            keys: uses.len(),
            keys_used: uses.iter().filter(|key| key.versions > 0 && key.failure.is_none()).count(),
            versions_used: uses.iter().map(|key| key.versions).sum(),
            keys_awaiting_import: awaiting_import,
            keys_without_material: report.without_material.difference(&report.returning).cloned().collect(),
            aliases: report.aliases.len(),
            grants: report.grants.len(),
            grants_left_out: report.grants_left_out,
            shared: report.items(ItemFate::Returns).cloned().collect(),
            failures,
            damage: folder.damage,
            files_for_other_recipient: folder.locked,
        }
    }

    fn print(&self) {
        let Self { region, cluster_id, last_written_at, keys, keys_used, versions_used, .. } = self;
        output::line(format_args!("{region} of the cluster {cluster_id}, last written {last_written_at}"));

        let fact = |name: &str, value: &dyn std::fmt::Display| output::line(format_args!("  {name:<16} {value}"));
        if let Some(id) = &self.source_cluster {
            fact("Source cluster", id);
        }
        fact(
            "Keys",
            &format!("{keys} came back; {keys_used} worked, with {}", counted(*versions_used as u64, "version")),
        );
        fact("Aliases", &self.aliases);
        fact("Grants", &self.grants);
        fact("Shared", &format!("{} users, roles, access keys, policies or residency rules", self.shared.len()));
        if self.grants_left_out > 0 {
            fact("Skipped", &format!("{} whose grantee was deleted", counted(self.grants_left_out, "grant")));
        }
        for key_id in self.keys_awaiting_import.iter().take(NAMED_MAX) {
            fact("Needs an import", key_id);
        }
        for key_id in self.keys_without_material.iter().take(NAMED_MAX) {
            fact("Skipped", &format!("{key_id}: it was still being created"));
        }
        for (name, reason) in self.failures.iter().take(NAMED_MAX) {
            fact("FAILED", &format!("{name}: {reason}"));
        }
    }
}
