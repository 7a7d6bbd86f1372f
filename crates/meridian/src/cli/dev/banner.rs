//! What `meridian dev` prints when the cluster is ready.

use crate::output;
use kms_dev::runtime_file::RuntimeFile;
use kms_dev::seed::Seed;
use kms_dev::{Running, demo, ports};
use kms_types::RegionName;
use std::time::Duration;

/// What the command line has asked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct About<'a> {
    pub(super) seed: Option<&'a Seed>,
    pub(super) is_demo: bool,
    pub(super) kms_only: bool,
}

/// Prints endpoints, credentials, the link to the console, and what to try.
///
/// # Errors
/// Fails when the principals file has become unreadable.
pub(super) fn print(
    running: &Running,
    console: &str,
    About { seed, is_demo, kms_only }: About<'_>,
    took: Duration,
) -> anyhow::Result<()> {
    let (cluster, base) = (&running.cluster, running.base_port);
    let rows = cluster.regions.iter().map(|region| {
        vec![region.region.clone(), cluster.url(&region.api), region.grpc.clone(), format!("http://{}", region.ops)]
    });
    let is_default = base == ports::DEFAULT_BASE && base == ports::default_base();
    let port = if is_default { String::new() } else { format!(" --port {base}") };
    let regions: Vec<&str> = cluster.regions.iter().map(|region| region.region.as_str()).collect();
    let first = regions.first().copied().unwrap_or_default();
    let last = regions.last().copied().unwrap_or_default();
    output::line(format_args!(
        "Meridian development cluster {} in {}\n",
        cluster.cluster_id,
        cluster.data_dir.display()
    ));
    output::line(format_args!("All Regions  {}\n", cluster.shared_endpoint));
    output::line(output::table(&["REGION", "KMS API", "GRPC", "OPERATIONS"], rows));
    output::line(credentials(cluster)?);
    if cluster.has_tls() {
        output::line(format_args!("CA           {}", cluster.ca.display()));
    }
    if let Some(seed) = seed.filter(|_| running.is_seeded) {
        print_keys(seed, &regions);
    }
    if is_demo && running.is_seeded {
        output::line(format_args!(
            "\nAn application with the role {} uses these keys in every Region. It is denied alias/payroll.\n\
             A residency rule keeps alias/payroll out of us-east-1.",
            demo::ROLE,
        ));
    } else if is_demo {
        let role = demo::ROLE;
        output::line(format_args!(
            "\nAn application with the role {role} uses the keys that an earlier start has created."
        ));
    }
    output::line(format_args!(
        "\nConsole      {console}\n             works once; `meridian console --allow-changes{port}` prints another link"
    ));
    if is_demo {
        output::line(format_args!(
            "\nOpen the console, and try\n  \
             1. Kill {first}. Its calls go to the other Regions, except those that the page Readiness names.\n  \
             2. Move its keys away.\n  \
             3. Restart it. It returns as a replica.\n  \
             4. Destroy its disk. It restores itself, with its single-Region key.\n"
        ));
    } else {
        let only = if kms_only { " --kms-only" } else { "" };
        output::line(format_args!(
            "\nTry\n  eval \"$(meridian dev env{port}{only})\"\n  aws kms create-key --multi-region --region {first}"
        ));
        if regions.len() > 1 {
            output::line(format_args!("  aws kms replicate-key --key-id KEY --replica-region {last} --region {first}"));
        }
        output::line(format_args!("  meridian chaos kill {first}{port} && meridian status{port}"));
        // A promotion needs a majority of the Regions.
        if regions.len() > 2 {
            output::line(format_args!("  meridian promote KEY --to {last}{port}"));
        }
        output::line("");
    }
    output::line(format_args!("Ready in {} ms. Ctrl-C ends all Regions.", took.as_millis()));
    Ok(())
}

fn print_keys(seed: &Seed, regions: &[&str]) {
    let regions: Vec<RegionName> = regions.iter().filter_map(|region| RegionName::parse(region).ok()).collect();
    let keys = seed.placements(&regions);
    let rows = keys.iter().filter_map(|key| {
        let (primary, replicas) = key.regions.split_first()?;
        let replicas = if replicas.is_empty() { "none".to_owned() } else { replicas.join(", ") };
        Some(vec![key.names.first()?.clone(), primary.clone(), replicas])
    });
    if !keys.is_empty() {
        output::line(format_args!("\n{}", output::table(&["KEY", "PRIMARY", "REPLICAS"], rows)));
    }
}

/// Formats the credentials. The default development secret is public, so it is shown. For any other, only its file is.
fn credentials(cluster: &RuntimeFile) -> anyhow::Result<String> {
    let principal = cluster.first_principal()?;
    if !cluster.principals_file.starts_with(&cluster.data_dir) {
        return Ok(format!("\nCredentials  {}", cluster.principals_file.display()));
    }

    let secret =
        if principal.access_key == kms_dev::ACCESS_KEY { principal.secret_key.expose() } else { "as in the seed" };
    Ok(format!(
        "\nCredentials  access key {}  secret key {secret}  account {}\n             {} (administrator)",
        principal.access_key, principal.account, principal.arn,
    ))
}
