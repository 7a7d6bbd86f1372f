//! Claims about the command line: what it accepts, what it writes, how it ends.

mod interfaces;
mod rules;

use super::*;
use crate::exit::{Exit, Failure, exit_of};
use anyhow::Context as _;
use kms_audit::{Damage, OpenError};
use kms_client::cluster::ClusterFile;
use kms_control::ControlError;
use kms_core::control::RegionRole;
use kms_node::config::{ConfigError, NodeConfig, Problem};
use kms_proto::FormatError;
use kms_store::{Corruption, StoreError};
use kms_types::with_causes;
use std::path::Path;

fn parse(line: &str) -> Result<Arguments, clap::Error> {
    super::parse(line.split_whitespace())
}

/// Writes the files of a `meridian init`.
pub(super) fn init(line: &str) -> anyhow::Result<()> {
    let Command::Init(args) = parse(line).unwrap().command else { panic!("not init: {line}") };
    kms_setup::init::write(&args.cluster()?).map(drop)
}

/// Returns whether a command line is valid.
pub(super) fn is_accepted(line: &str) -> bool {
    parse(line).is_ok()
}

#[test]
fn command_line_is_consistent_and_every_command_has_examples() {
    let command = command();
    command.clone().debug_assert();
    for sub in command.get_subcommands() {
        let help = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(help.contains("Examples:"), "{}", sub.get_name());
        assert!(help.lines().all(|line| line.chars().count() <= output::COLUMNS), "{}: {help}", sub.get_name());
    }
}

/// Commands that an operator needs during an incident. A group means each of its subcommands.
const INCIDENT_COMMANDS: &[&str] = &[
    "audit",
    "certificates",
    "identity access-key create",
    "identity access-key disable",
    "identity access-key list",
    "identity iam-api disable",
    "identity role disable",
    "identity session-key rotate",
    "identity user disable",
    "keys",
    "operator",
    "recover",
    "region",
    "rotation",
    "upgrade",
];

#[test]
fn every_subcommand_for_incidents_has_valid_examples_of_itself() {
    let root = command();
    let find = |path: &str| path.split(' ').fold(&root, |command, name| command.find_subcommand(name).unwrap());
    let mut paths: Vec<String> = INCIDENT_COMMANDS.iter().map(ToString::to_string).collect();
    while let Some(path) = paths.pop() {
        let command = find(&path);
        if command.has_subcommands() {
            paths.extend(command.get_subcommands().map(|sub| format!("{path} {}", sub.get_name())));
            continue;
        }
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        let own = format!("  meridian {path} ");
        let examples: Vec<_> = help.lines().filter(|line| line.starts_with(&own)).collect();
        assert!(!examples.is_empty(), "`meridian {path} --help` has no example");
        for example in examples {
            assert!(example.chars().count() <= output::COLUMNS, "{example}");
            // Two spaces separate an example from its explanation.
            let line = example.trim_start().split("  ").next().unwrap();
            parse(line).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }
}

#[test]
fn good_lines_are_accepted() {
    for good in [
        "meridian dev --regions us-east-1,eu-west-1 --latency 50 --day-length 1s --port 9700",
        "meridian dev --quota keys_per_account=5 --quota aliases_per_key=2",
        "meridian dev env --port 9700",
        "meridian chaos kill us-east-1 --port 9700",
        "meridian chaos latency 0 --between us-east-1 eu-west-1",
        "meridian status --cluster c.toml --output json",
        "meridian status --timeout 500ms",
        "meridian audit verify --cluster prod --from 2026-11-27 --to 2026-11-28 --wide",
        "meridian keys describe alias/a --region eu-west-1",
        "meridian promote alias/a --to eu-west-1 --yes",
        "meridian recover plan --output json",
        "meridian recover apply --plan 6d1f0c2ab3e49587 --yes",
        "meridian rotation activate alias/a --without eu-west-1 --without us-east-1",
        "meridian explain-access --principal A --action kms:Decrypt --key alias/a --context a=b --context c= --region r",
        "meridian identity role create ops --trust t.json --max-session 7200 --path /team/ --tag a=b",
        "meridian identity role describe ops",
        "meridian region accept-restored",
        "meridian region list --output json",
        "meridian region add sa-east-1 --port 9700",
        "meridian region add sa-east-1=10.3.0.1 --witness --cluster c.toml --out d --systemd --no-wait",
        "meridian region replace eu-west-1 --yes",
        "meridian region remove eu-west-1 --to us-east-1 --lose-keys --yes",
        "meridian region remove eu-west-1 --plan",
        "meridian upgrade status --output json",
        "meridian upgrade finish --without eu-west-1 --without us-east-1 --yes",
        "meridian region accept-restored eu-west-1 us-east-1 --yes --output json",
        "meridian identity policy put ops use-keys --role --document p.json",
        "meridian identity boundary delete --role ops",
        "meridian identity session-key rotate --end-sessions --yes",
        "meridian drill region-loss --key alias/a --from us-east-1 --to eu-west-1 --cut isolate --report d",
        "meridian drill rotation --key alias/a --callers 5 --cluster c.toml --principal app.pem --yes",
        "meridian drill restore --key alias/a --region eu-west-1 --within 1m",
        "meridian drill verify d --data-dir copy --output json",
        "meridian backup us-east-1 --to b --recipient r.pub --cluster c.toml",
        "meridian backup us-east-1 --to backups --keep 14 --recipient r.pub --output json",
        "meridian backup keygen --out keys",
        "meridian restore b --identity i.key --verify",
        "meridian restore b --identity i.key --to us-east-1 --keys-only --yes",
        "meridian restore b --identity i.key --to us-east-1 --destroyed 1234abcd-12ab-34cd-56ef-1234567890ab",
        "meridian certificates renew prod",
        "meridian certificates renew prod eu-west-1 us-east-1",
        "meridian certificates principal prod app",
        "meridian chaos delay us-east-1 2s",
        "meridian chaos delay us-east-1 2000",
        "meridian identity role max-session ops 2h",
        "meridian audit search --from 2h --to 2026-11-28",
        "meridian audit verify --from 7d --to 2026-11-28T17:00:00Z",
        "meridian audit archive --out d --keep-days 30d --yes",
        "meridian readiness --since 2026-01-01",
        "meridian keys show alias/a",
        "meridian residency show",
        "meridian identity access-key delete AKIAIOSFODNN7EXAMPLE --yes",
        "meridian operator create a --rights read --out d",
    ] {
        parse(good).unwrap_or_else(|error| panic!("{good}: {error}"));
    }
}

#[test]
fn bad_lines_are_refused() {
    for bad in [
        "meridian",
        "meridian dev --regions us",
        "meridian dev --latency 501",
        "meridian dev --day-length 1ms",
        "meridian dev --quota keys=5",
        "meridian dev --quota keys_per_account=0",
        "meridian chaos latency 0 --between us-east-1",
        "meridian status --cluster c.toml --port 8700",
        "meridian status --timeout 0s",
        "meridian audit verify --from yesterday",
        "meridian audit verify audit-eu-west-1-2026-11-28.jsonl --to 2026-11-28",
        "meridian status --timeout soon",
        "meridian promote alias/a",
        "meridian promote alias/a --to eu-west-1 --plan --yes",
        "meridian recover apply --yes",
        "meridian rotation activate alias/a",
        "meridian explain-access --principal A --action kms:Decrypt --context a",
        "meridian explain-access --action kms:Decrypt",
        "meridian drill region-loss --key alias/a --from us-east-1",
        "meridian drill rotation --key alias/a --callers 0",
        "meridian drill verify d --data-dir copy --cluster c.toml",
        "meridian identity role create ops",
        "meridian identity role max-session ops",
        "meridian region add",
        "meridian region add sa",
        "meridian region add sa-east-1=host:8720",
        "meridian region remove eu-west-1 --plan --yes",
        "meridian backup us-east-1 --to b",
        "meridian backup us-east-1 --to b --recipient r.pub --keep 0",
        "meridian restore b --identity i.key",
        "meridian restore b --to us-east-1",
        "meridian restore b --identity i.key --verify --yes",
        "meridian restore b --identity i.key --to us-east-1 --destroyed alias/orders",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host:port",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host --systemd --containers",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host --no-backup --backup-directory /b",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host --no-backup --backup-recipient r",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host --no-backup --systemd --standby",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host --audit-keep-days 9",
        "meridian init --out d --cluster-id c --account 1 --region us-east-1=host --audit-expire --audit-archive-to /a",
        "meridian audit mirror --to d --keep-days 9",
        "meridian audit mirror --out d --expire --keep-days 36h",
        "meridian audit archive --out d --to e",
        "meridian chaos delay us-east-1 3m",
        "meridian identity role max-session ops 3600500ms",
        "meridian readiness --since 0s",
        "meridian readiness --since 9000-01-01",
        "meridian audit mirror --to d --expire --keep-bytes 9",
    ] {
        assert!(parse(bad).is_err_and(|error| error.exit_code() == 2), "{bad}");
    }
}

#[test]
fn exit_code_is_found_behind_context() {
    let check = |error: anyhow::Error, expected: Exit| assert_eq!(exit_of(&error), expected, "{error:#}");
    check(anyhow::anyhow!("x"), Exit::Failed);
    check(Failure::unavailable("x").into(), Exit::Unavailable);
    check(std::io::Error::other(Failure::unavailable("x")).into(), Exit::Unavailable);
    let config = ConfigError::one(Path::new("node.toml"), Problem::new("region", "is missing"));
    check(config.into(), Exit::Configuration);
    check(Err::<(), _>(Failure::usage("x")).context("while y").unwrap_err(), Exit::Usage);
}

/// A service manager restarts a node that ends with another code.
#[test]
fn damage_is_permanent_and_a_device_that_fails_is_not() {
    let check = |error: anyhow::Error, expected: Exit| assert_eq!(exit_of(&error), expected, "{error:#}");
    let damaged = || StoreError::Corrupt { damage: Corruption::Database };
    check(damaged().into(), Exit::Configuration);
    check(ControlError::Storage(damaged()).into(), Exit::Configuration);
    check(ControlError::DamagedLog { missing: 7 }.into(), Exit::Configuration);
    let source = FormatError { format: "control command", problem: "is of a later version" };
    check(ControlError::UnknownCommand { index: 7, source }.into(), Exit::Configuration);
    let log = anyhow::Error::new(OpenError::Damaged(Damage::NoHead)).context("the audit log cannot be opened");
    check(log, Exit::Configuration);
    check(FormatError { format: "row", problem: "is short" }.into(), Exit::Configuration);
    check(StoreError::Poisoned { cause: "the disk is full".into() }.into(), Exit::Failed);
    check(StoreError::BarrierTimeout { seconds: 5 }.into(), Exit::Failed);
    check(OpenError::InUse.into(), Exit::Failed);
}

#[test]
fn an_error_message_has_each_cause_once() {
    let error = Err::<(), _>(std::io::Error::other("disk full")).context("cannot write a: disk full").unwrap_err();
    assert_eq!(with_causes(error.as_ref()), "cannot write a: disk full");
    let error = Err::<(), _>(std::io::Error::other("disk full")).context("cannot write a").unwrap_err();
    assert_eq!(with_causes(error.as_ref()), "cannot write a: disk full");
}

#[test]
fn init_removes_old_audit_records_only_if_the_operator_chooses_it() {
    let directory = tempfile::tempdir().unwrap();
    let choices = [
        ("", None),
        ("--audit-expire --audit-keep-days 400", Some("expire = true\nkeep_days = 400")),
        ("--systemd --audit-archive-to /mnt/a", Some("archive_to = \"/mnt/a\"")),
    ];
    for (index, (options, keys)) in choices.into_iter().enumerate() {
        let out = directory.path().join(index.to_string());
        let start = "meridian init --cluster-id prod --account 111122223333 --region us-east-1=10.0.0.1";
        init(&format!("{start} --out {} {options}", out.display())).unwrap();

        let text = std::fs::read_to_string(out.join("us-east-1/node.toml")).unwrap();
        let written: toml::Table = text.parse().unwrap();
        assert_eq!(written.get("audit").cloned(), keys.map(|keys| toml::Value::Table(keys.parse().unwrap())));
        assert_eq!(text.contains("# The audit log grows until its volume is full"), keys.is_none());
        assert_eq!(out.join("us-east-1/audit-archive.conf").exists(), options.contains("--systemd"));
    }
}

#[test]
fn init_writes_what_each_node_needs_and_nothing_more() {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("prod");
    let line = format!(
        "meridian init --out {} --cluster-id prod --account 111122223333 --region us-east-1=10.0.0.1 \
         --region eu-west-1=kms.example.net --witness eu-north-1=::1",
        out.display(),
    );
    init(&line).unwrap();
    for (region, node_id) in [("us-east-1", 1), ("eu-west-1", 2), ("eu-north-1", 3)] {
        let config = NodeConfig::load(&out.join(region).join("node.toml")).unwrap();
        assert_eq!((config.region.as_str(), config.node_id, config.bootstrap), (region, node_id, node_id == 1));
        let roles: Vec<RegionRole> = config.peers.iter().map(|peer| peer.role).collect();
        assert_eq!(roles, [RegionRole::Full, RegionRole::Full, RegionRole::Witness]);
        assert_eq!(config.peers.last().map(|peer| peer.address.as_str()), Some("[::1]:8720"));
        assert_eq!(kms_node::node::check(&config).unwrap().warnings, [""; 0]);
        assert!(!out.join(region).join("ca-key.pem").exists(), "the CA's key stays where it was made");
    }
    let keys: Vec<_> = ["us-east-1", "eu-west-1"].map(|r| std::fs::read(out.join(r).join("root.key")).unwrap()).into();
    assert_ne!(keys[0], keys[1]);
    let text = std::fs::read_to_string(out.join("cluster.toml")).unwrap();
    let file: ClusterFile = toml::from_str(&text).unwrap();
    assert_eq!(file.endpoints.len(), 3);

    assert!(init(&line).unwrap_err().to_string().contains("is not empty"));
}
