//! `meridian dev --demo`: example keys, a role and a residency rule, and an application that uses them.

mod api;
mod setup;
mod traffic;

use super::cluster::{in_development, none_running};
use crate::dev::{Demo, runtime_file};
use crate::exit::Failure;
use crate::output;
use anyhow::Context as _;
use api::{Api, Credentials};
use futures::FutureExt as _;
use kms_client::Client;
use kms_files::files;
use kms_node::config::load_principals;
use zeroize::Zeroizing;

const US: &str = "us-east-1";
const EU: &str = "eu-west-1";
const AP: &str = "ap-southeast-1";
const REGIONS: [&str; 3] = [US, EU, AP];
/// The application's role.
const ROLE: &str = "Shop";
/// File in the cluster's directory. It records that the setup has finished, so that later starts keep the user's changes.
const FINISHED: &str = "demo-created";

/// A key of the demonstration. It has its alias in every Region that holds it.
struct Key {
    alias: &'static str,
    description: &'static str,
    /// The Regions that hold it, beginning with its first primary Region.
    regions: &'static [&'static str],
    /// Whether it signs instead of encrypting.
    signs: bool,
    /// Value of its tag `data`.
    data: &'static str,
}

const ORDERS: Key =
    Key { alias: "alias/orders", description: "Orders of the shop", regions: &REGIONS, signs: false, data: "shop" };
const RECEIPTS: Key =
    Key { alias: "alias/receipts", description: "Signs receipts", regions: &REGIONS, signs: true, data: "shop" };
const UPLOADS: Key =
    Key { alias: "alias/uploads", description: "Uploaded files", regions: &[AP, US, EU], signs: false, data: "shop" };
const PAYROLL: Key =
    Key { alias: "alias/payroll", description: "Salaries", regions: &[EU, AP], signs: false, data: "payroll" };
const CACHE: Key =
    Key { alias: "alias/cache", description: "A cache in one Region", regions: &[US], signs: false, data: "shop" };
const KEYS: [Key; 5] = [ORDERS, RECEIPTS, UPLOADS, PAYROLL, CACHE];

/// Fills the development cluster at this base port, unless an earlier start has done so.
///
/// # Errors
/// Fails when the cluster lacks a Region of the demonstration, or refuses a step.
pub(super) async fn prepare(port: u16) -> anyhow::Result<Demo> {
    let cluster = runtime_file::read(port)?.ok_or_else(|| none_running(port))?;
    let principals = load_principals(&cluster.principals_file, None)?;
    let principal = principals.first().ok_or_else(|| Failure::configuration("the principals file is empty"))?;
    let administrator = Api {
        address: cluster.front_door.trim_start_matches("http://").parse()?,
        credentials: Credentials {
            access_key_id: principal.access_key.clone(),
            secret_access_key: Zeroizing::new(principal.secret_key.expose().to_owned()),
            session_token: None,
        },
    };
    let finished = cluster.data_dir.join(FINISHED);
    let summary = if finished.exists() {
        format!("An application with the role {ROLE} uses the keys that an earlier start has created.")
    } else {
        if let Some(missing) = REGIONS.iter().find(|region| cluster.region_or_first(Some(region)).is_err()) {
            return Err(Failure::usage(format!("--demo needs the Region {missing}; use another --data-dir")).into());
        }
        let operator = Client::new(in_development(port)?)?;
        let created = setup::create(&administrator, &operator, &principal.account.to_string()).boxed().await;
        created.context("cannot create the demonstration")?;
        files::replace(&finished, b"", 0o600).with_context(|| format!("cannot write {}", finished.display()))?;
        summary()
    };
    let role = format!("arn:{}:iam::{}:role/{ROLE}", principal.partition, principal.account);
    Ok(Demo { summary, traffic: traffic::run(administrator, role).boxed() })
}

fn summary() -> String {
    let rows = KEYS.iter().map(|key| {
        let replicas = key.regions.get(1..).filter(|replicas| !replicas.is_empty());
        let replicas = replicas.map_or_else(|| "none: a single-Region key".to_owned(), |replicas| replicas.join(", "));
        vec![key.alias.to_owned(), key.home().to_owned(), replicas]
    });
    format!(
        "{}\n\nAn application with the role {ROLE} uses these keys in every Region. Its calls for {payroll} are denied.\n\
         A residency rule keeps {payroll} out of {US}.",
        output::table(&["KEY", "PRIMARY", "REPLICAS"], rows),
        payroll = PAYROLL.alias,
    )
}

impl Key {
    /// Returns the Region that creates the key.
    fn home(&self) -> &'static str {
        self.regions.first().copied().unwrap_or(US)
    }
}
