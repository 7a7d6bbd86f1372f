//! Claims about the configuration files.

use super::root_key::RootKeyError;
use super::root_key::{read_passphrase, read_root_key};
use super::*;
use kms_core::control::RegionRole;
use kms_service::{IdentityKind, UnknownPrincipals};
use kms_types::{DayLength, Partition, RegionName};
use std::assert_matches;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

const PEERS: [(&str, u64); 2] = [("us-east-1", 1), ("eu-west-1", 2)];

pub(super) fn template(day_length: Option<&str>, api: &str, api_tls: Option<(&str, &str)>) -> String {
    let region = RegionName::parse("us-east-1").unwrap();
    let peers: Vec<_> = PEERS
        .iter()
        .map(|(region, id)| Peer {
            region: RegionName::parse(region).unwrap(),
            node_id: *id,
            address: format!("127.0.0.1:{id}"),
            role: RegionRole::Full,
        })
        .collect();
    NodeTemplate {
        region: &region,
        partition: Partition::Aws,
        cluster_id: "dev-1",
        node_id: 1,
        bootstrap: true,
        bootstraps_at_once: false,
        data_dir: "da\"ta",
        api_listen: api.parse().unwrap(),
        api_url: None,
        api_tls,
        grpc_listen: "127.0.0.1:8721".parse().unwrap(),
        ops_listen: "127.0.0.1:8731".parse().unwrap(),
        tls: ["/ca.pem", "node.pem", "node-key.pem"],
        root_key: RootKeyPlace::File("root.key"),
        principals_file: "principals.toml",
        attestation_roots: &["sim\"1.pem".to_owned(), "/sim2.pem".to_owned()],
        oidc_issuers: &[OidcIssuer::parse("https://ci.example.com=ci\"keys.json").unwrap()],
        day_length,
        identity_lease: Some("90s"),
        quotas: &[("keys_per_account", 7), ("grants_per_key", 3)],
        aws_request_rates: false,
        checkpoint_interval: None,
        audit_retention: None,
        accepted_risks: Default::default(),
        backups: None,
        otlp_endpoint: Some("http://collector:4317"),
        raft_ms: raft_timing_ms(0),
        log_format: "text",
        peers: &peers,
    }
    .render()
}

#[test]
fn a_partition_is_that_of_the_regions_or_the_default() {
    let plain = template(None, "127.0.0.1:8711", None);
    let gov = plain.replace("us-east-1", "us-gov-west-1").replace("eu-west-1", "us-gov-east-1");
    let mixed = plain.replace("eu-west-1", "us-gov-east-1");
    let with = |text: &str, partition: &str| {
        let parsed = NodeConfig::parse(&format!("partition = \"{partition}\"\n{text}"), Path::new("/"));
        parsed.map(|config| config.partition).map_err(|problems| problems[0].key.clone())
    };
    assert_eq!(with(&gov, "aws-us-gov"), Ok(Partition::UsGov));
    for text in [&plain, &gov, &mixed] {
        assert_eq!(NodeConfig::parse(text, Path::new("/")).unwrap().partition, Partition::Aws);
        assert_eq!(with(text, "aws"), Ok(Partition::Aws));
    }
    for (text, partition) in [(&gov, "aws-cn"), (&mixed, "aws-us-gov"), (&plain, "aws-cn"), (&gov, "AWS")] {
        assert_eq!(with(text, partition), Err("partition".to_owned()), "{partition}");
    }
}

fn keys(text: &str) -> Vec<String> {
    NodeConfig::parse(text, Path::new("/etc/meridian")).unwrap_err().into_iter().map(|problem| problem.key).collect()
}

#[test]
fn only_addresses_of_receivers_in_the_clear_are_taken() {
    for good in ["http://127.0.0.1:4317", "http://collector:1", "http://[::1]:4317/"] {
        assert!(is_otlp_endpoint(good), "{good}");
    }
    for bad in [
        "https://collector:4317",
        "collector:4317",
        "http://collector",
        "http://u:p@collector:4317",
        "http://c:1/x",
        "",
    ] {
        assert!(!is_otlp_endpoint(bad), "{bad}");
    }
    let text = template(None, "127.0.0.1:8711", None);
    let wrong = text.replace("http://collector:4317\"", "https://collector\"\nsample_ratio = 1.5")
        + "\n[metrics]\nkey_series = 1001\n";
    let mut found = keys(&wrong);
    found.sort();
    assert_eq!(found, ["metrics.key_series", "telemetry.otlp_endpoint", "telemetry.sample_ratio"]);
}

#[test]
fn generated_file_is_accepted_and_relative_paths_start_beside_it() {
    let text = template(Some("1s"), "127.0.0.1:8711", None);
    let config = NodeConfig::parse(&text, Path::new("/etc/meridian")).unwrap();
    assert_eq!(config.region.as_str(), "us-east-1");
    assert_eq!(config.data_dir, Path::new("/etc/meridian/da\"ta"));
    assert_eq!(config.tls.ca, Path::new("/ca.pem"));
    assert_eq!(config.day_length, DayLength::new(Duration::from_secs(1)));
    assert_eq!(config.identity_lease, Duration::from_secs(90));
    assert_eq!(config.attestation_roots, [Path::new("/etc/meridian/sim\"1.pem"), Path::new("/sim2.pem")]);
    let issuer = OidcIssuer {
        url: "https://ci.example.com".to_owned(),
        keys: Some(PathBuf::from("/etc/meridian/ci\"keys.json")),
        fetch: None,
        audiences: vec!["sts.amazonaws.com".to_owned()],
    };
    assert_eq!(config.oidc_issuers, [issuer]);
    assert_eq!(config.peers.len(), 2);
    assert_eq!(config.key_series, 100);
    assert!(config.telemetry.is_some_and(|traces| traces.otlp_endpoint == "http://collector:4317"));
    assert_eq!(config.peers.first().map(|peer| peer.address.as_str()), Some("127.0.0.1:1"));
    assert!(config.bootstrap);
    let quotas = kms_service::Quotas { keys_per_account: 7, grants_per_key: 3, ..Default::default() };
    assert_eq!(config.quotas, quotas);
    assert_matches!(config.root_key, RootKeyProvider::File(path) if path == Path::new("/etc/meridian/root.key"));
}

#[test]
fn principals_that_do_not_exist_are_refused_unless_the_file_accepts_them() {
    let text = template(None, "127.0.0.1:8711", None);
    let read = |line: &str| {
        let config = NodeConfig::parse(&format!("{line}\n{text}"), Path::new("/"));
        config.map(|config| config.unknown_principals).map_err(|problems| problems.len())
    };
    assert_eq!(read(""), Ok(UnknownPrincipals::Refuse));
    assert_eq!(read("unknown_principals = \"accept\""), Ok(UnknownPrincipals::Accept));
    assert_eq!(read("unknown_principals = \"refuse\""), Ok(UnknownPrincipals::Refuse));
    assert_eq!(read("unknown_principals = \"ignore\""), Err(1));

    for (line, in_development) in
        [("", UnknownPrincipals::Accept), ("unknown_principals = \"refuse\"", UnknownPrincipals::Refuse)]
    {
        let mut config = NodeConfig::parse(&format!("{line}\n{text}"), Path::new("/")).unwrap();
        config.make_development();
        assert_eq!(config.unknown_principals, in_development);
    }
}

#[test]
fn what_holds_no_authority_is_no_attestation_root() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("root.pem");
    let mistake = |file: &Path| load_attestation_roots(&[file.to_owned()]).unwrap_err().to_string();
    assert!(mistake(&file).contains("attestation.roots: cannot read certificates from"), "{}", mistake(&file));
    std::fs::write(&file, "no PEM").unwrap();
    assert!(mistake(&file).contains("root.pem: it has no PEM section with one"), "{}", mistake(&file));
    load_attestation_roots(&[]).unwrap();
}

#[test]
fn a_backup_folder_needs_a_recipient_and_a_place_outside_the_data_directory() {
    let parse = |keys: &str| {
        let text = format!("{}\n[backup]\n{keys}\n", template(None, "127.0.0.1:8711", None));
        NodeConfig::parse(&text, Path::new("/etc/meridian"))
    };
    assert_eq!(parse("").unwrap().backup_folder, None);
    let config = parse("directory = '/backup'\nrecipient = 'recipient.pub'").unwrap();
    let folder = config.backup_folder.unwrap();
    assert_eq!(folder.recipient, Path::new("/etc/meridian/recipient.pub"));
    assert_eq!(folder.full_interval.as_secs(), 24 * 3_600);
    let inside = format!("directory = '{}/backup'\nrecipient = 'r'", config.data_dir.display());
    for (keys, wrong) in [
        ("directory = '/backup'", "backup.recipient"),
        ("recipient = 'r'", "backup.directory"),
        (inside.as_str(), "backup.directory"),
        ("directory = '/backup'\nrecipient = 'r'\nfull_interval = '0s'", "backup.full_interval"),
    ] {
        let problems = parse(keys).unwrap_err();
        assert_eq!(problems.iter().map(|problem| problem.key.as_str()).collect::<Vec<_>>(), [wrong]);
    }
}

#[test]
fn recipients_of_backups_are_fingerprints() {
    let parse = |recipients: &str| {
        let text = format!("{}\n[backup]\nrecipients = [{recipients}]\n", template(None, "127.0.0.1:8711", None));
        NodeConfig::parse(&text, Path::new("/etc/meridian"))
    };
    let allowed = parse(&format!("\"{}\"", "07".repeat(32))).unwrap().backup_recipients;
    assert_eq!(allowed, BackupRecipients::These([[7; 32]].into()));
    assert_eq!(parse("\"any\"").unwrap().backup_recipients, BackupRecipients::Any);
    let absent = NodeConfig::parse(&template(None, "127.0.0.1:8711", None), Path::new("/etc/meridian")).unwrap();
    for nobody in [absent, parse("").unwrap()] {
        assert!(!nobody.backup_recipients.include(&[7; 32]));
    }
    let problems = parse("\"07\"").unwrap_err();
    assert_eq!(problems[0].key, "backup.recipients[1]");
}

#[test]
fn issuers_need_a_file_with_keys_that_verify() {
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("keys.json");
    let issuer = OidcIssuer::parse(&format!("https://ci.example.com={}", keys.display())).unwrap();
    let mistake = || check_token_issuers(std::slice::from_ref(&issuer)).unwrap_err().to_string();
    assert!(mistake().contains("sts.oidc_issuers: cannot be read"), "{}", mistake());
    for (text, expected) in [
        ("a secret", "is not a JWK set: line 1, column 1"),
        (r#"{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}"#, "has no key for signatures"),
    ] {
        std::fs::write(&keys, text).unwrap();
        assert!(mistake().contains(expected), "{}", mistake());
    }
    for text in ["", "https://ci.example.com", "http://ci.example.com=keys.json", "https://ci.example.com="] {
        OidcIssuer::parse(text).unwrap_err();
    }
}

#[test]
fn every_mistake_is_reported_at_once() {
    let text = r#"
        region = "nowhere"
        node_id = 0
        cluster_id = "Prod!"
        day_length = "1 month"
        unknown_principals = "ignore"
        [attestation]
        roots = ["a.pem", ""]
        [[sts.oidc_issuers]]
        url = "https://ci.example.com"
        [api]
        listen = "0.0.0.0:8710"
        proxy_protocol_from = ["10.0.0.0/8", "::1", "10.0.0.0/33"]
        [grpc]
        listen = "localhost"
        [tls]
        ca = ""
        [root_key]
        file = "a"
        passphrase_file = "b"
        [raft]
        heartbeat_ms = 9
        election_timeout_min_ms = 1000
        election_timeout_max_ms = 1000
        [limits]
        api_body_bytes_max = 1
        [quotas]
        keys_per_account = 0
        aliases_per_key = 10001
        grants_per_key = 1000001
        on_demand_rotations_per_key = 0
        [log]
        format = "xml"
        [[peer]]
        region = "us-east-1"
        node_id = 1
        address = "host"
        role = "boss"
    "#;
    let expected = [
        "region",
        "cluster_id",
        "node_id",
        "data_dir",
        "principals_file",
        "unknown_principals",
        "attestation.roots[2]",
        "sts.oidc_issuers[0].keys",
        "day_length",
        "api.proxy_protocol_from",
        "api.listen",
        "grpc.listen",
        "ops.listen",
        "tls.ca",
        "tls.cert",
        "tls.key",
        "root_key",
        "raft.heartbeat_ms",
        "raft.election_timeout_max_ms",
        "limits.api_body_bytes_max",
        "quotas.keys_per_account",
        "quotas.aliases_per_key",
        "quotas.grants_per_key",
        "quotas.on_demand_rotations_per_key",
        "log.format",
        "peer[0].address",
        "peer[0].role",
    ];
    assert_eq!(keys(text), expected);
}

#[test]
fn plain_http_is_refused_outside_loopback() {
    assert_eq!(keys(&template(None, "0.0.0.0:8710", None)), ["api.listen"]);
    let text = template(None, "0.0.0.0:8710", Some(("c.pem", "k.pem")));
    assert!(NodeConfig::parse(&text, Path::new("/")).is_ok_and(|config| config.api_tls.is_some()));
}

#[test]
fn unknown_keys_and_foreign_node_ids_are_refused() {
    let text = template(None, "127.0.0.1:8711", None);
    let misspelt = text.replace("heartbeat_ms", "heartbeat");
    let line = 1 + misspelt.lines().position(|line| line.starts_with("heartbeat =")).unwrap();
    assert_eq!(keys(&misspelt), [format!("line {line}")]);
    let other = text.replacen("node_id = 1", "node_id = 3", 1);
    assert_eq!(keys(&other), ["peer"]);
    let twice = text.replace("region = \"eu-west-1\"", "region = \"us-east-1\"");
    assert_eq!(keys(&twice), ["peer[1].region"]);
}

#[test]
fn election_timeouts_grow_with_latency_and_stay_in_range() {
    for latency in [0, 1, 50, 100, 500, 10_000] {
        let [heartbeat, min, max] = raft_timing_ms(latency);
        let text = template(None, "127.0.0.1:8711", None)
            .replace("heartbeat_ms = 150", &format!("heartbeat_ms = {heartbeat}"))
            .replace("min_ms = 600", &format!("min_ms = {min}"))
            .replace("max_ms = 1050", &format!("max_ms = {max}"));
        let config = NodeConfig::parse(&text, Path::new("/")).unwrap();
        assert_eq!(config.raft.heartbeat, Duration::from_millis(heartbeat), "{latency}");
        assert_eq!(config.raft.election_timeout_max, Duration::from_millis(max), "{latency}");
        assert!(min >= latency.min(1_000) * 6, "{latency}");
    }
}

#[test]
fn lengths_of_time_are_read_with_their_unit() {
    let check = |text: &str, expected: Option<u64>| {
        assert_eq!(parse_duration(text), expected.map(Duration::from_millis), "{text}");
    };
    check("250ms", Some(250));
    check("1s", Some(1_000));
    check("90m", Some(5_400_000));
    check("1h30m", Some(5_400_000));
    check("24h", Some(86_400_000));
    check("2d", Some(172_800_000));
    check("1", None);
    check("s", None);
    check("1M", None);
    check("1mo", None);
    check("1500us", None);
    check("17:00:00", None);
    check("-1s", None);
    check("99999999999999999999s", None);
    check("18446744073709551615d", None);
}

fn private_file(directory: &tempfile::TempDir, text: &str, mode: u32) -> PathBuf {
    let path = directory.path().join("principals.toml");
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    path
}

const PRINCIPAL: &str = r#"
    [[principal]]
    access_key = "meridian"
    secret_key = "meridian-dev"
    arn = "arn:aws:iam::111122223333:user/meridian"
    account = "111122223333"
    administrator = true
    certificate = "spiffe://dev-1/principal/meridian"
"#;

fn principals_in(path: &Path) -> Result<Vec<Principal>, ConfigError> {
    load_principals(path, None)
}

#[test]
fn a_principal_of_another_partition_is_refused_where_the_cluster_has_its_own() {
    let directory = tempfile::tempdir().unwrap();
    let gov = private_file(&directory, &PRINCIPAL.replace("arn:aws:", "arn:aws-us-gov:"), 0o600);
    assert!(
        load_principals(&gov, Some(Partition::UsGov)).is_ok() && load_principals(&gov, Some(Partition::Aws)).is_ok()
    );
    let refused = load_principals(&gov, Some(Partition::Cn)).unwrap_err().to_string();
    assert!(refused.contains("an ARN such as arn:aws-cn:iam::"), "{refused}");
}

#[test]
fn only_the_clusters_own_partition_has_root_users() {
    let directory = tempfile::tempdir().unwrap();
    let root = PRINCIPAL.replace("arn:aws:", "arn:aws-us-gov:").replace("user/meridian", "root");
    let file = private_file(&directory, &root, 0o600);
    let kind = |partition| load_principals(&file, Some(partition)).unwrap()[0].identity(None).kind;
    assert_eq!(kind(Partition::UsGov), IdentityKind::Root);
    assert_eq!(kind(Partition::Aws), IdentityKind::User, "as in released versions");
}

#[test]
fn principals_are_read_and_their_secrets_never_shown() {
    let directory = tempfile::tempdir().unwrap();
    let principals = principals_in(&private_file(&directory, PRINCIPAL, 0o600)).unwrap();
    let [principal] = principals.as_slice() else { panic!("one principal") };
    assert_eq!(principal.secret_key.expose(), "meridian-dev");
    assert!(principal.administrator);
    assert!(!format!("{principal:?}").contains("meridian-dev"));
}

#[test]
fn principals_file_that_others_may_read_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    for mode in [0o640, 0o604, 0o660] {
        let error = principals_in(&private_file(&directory, PRINCIPAL, mode)).unwrap_err();
        assert!(error.to_string().contains("its owner alone may read it"), "{error}");
    }
}

#[test]
fn policies_boundary_and_tags_of_a_principal_are_compiled() {
    let directory = tempfile::tempdir().unwrap();
    let own = r#"
    policies = [
        '''{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*"}}''',
        '''{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"kms:Decrypt","Resource":"*"}}''',
    ]
    boundary = '''{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"kms:*","Resource":"*"}}'''
    [principal.tags]
    team = "blue"
    "#;
    let text = format!("{PRINCIPAL}{own}");
    let principals = principals_in(&private_file(&directory, &text, 0o600)).unwrap();
    let identity = principals[0].identity(Some("meridian"));
    let names: Vec<&str> = identity.policies.iter().map(|policy| &*policy.name).collect();
    assert_eq!(names, ["AdministratorAccess", "policies[0]", "policies[1]"]);
    assert_eq!(identity.boundary.map(|policy| policy.name.to_string()).as_deref(), Some("boundary"));
    assert_eq!(identity.tags["team"], "blue");
    assert_eq!(principals[0].warnings(), Vec::<String>::new());
    let misspelt = text.replace("kms:Encrypt", "kms:Encript");
    let warnings = principals_in(&private_file(&directory, &misspelt, 0o600)).unwrap()[0].warnings();
    assert_matches!(&warnings[..], [one] if one.contains("policies[0]: statement 0: no action"), "{warnings:?}");
}

#[test]
fn mistakes_in_policies_and_tags_are_reported_by_place() {
    let directory = tempfile::tempdir().unwrap();
    let long = "x".repeat(257);
    let own = format!(
        r#"
    policies = ["{{}}", '''{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"kms:*"}}}}''']
    boundary = "no JSON"
    [principal.tags]
    team = "{long}"
    "#
    );
    let text = format!("{PRINCIPAL}{own}");
    let error = principals_in(&private_file(&directory, &text, 0o600)).unwrap_err();
    let keys: Vec<&str> = error.problems().iter().map(|problem| problem.key.as_str()).collect();
    assert_eq!(
        keys,
        ["principal[0].policies[0]", "principal[0].policies[1]", "principal[0].boundary", "principal[0].tags"]
    );
    let text = error.to_string();
    assert!(text.contains("is not a policy: Missing required field Resource"), "{text}");
}

#[test]
fn mistakes_in_principals_are_all_reported_without_their_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let text = r#"
        [[principal]]
        access_key = "a b"
        secret_key = "s3cret"
        arn = "meridian"
        certificate = "http://x"
        [[principal]]
        access_key = "meridian"
    "#;
    let error = principals_in(&private_file(&directory, text, 0o600)).unwrap_err();
    let keys: Vec<&str> = error.problems().iter().map(|problem| problem.key.as_str()).collect();
    assert_eq!(
        keys,
        [
            "principal[0].access_key",
            "principal[0].arn",
            "principal[0].account",
            "principal[0].certificate",
            "principal[0].secret_key",
            "principal[1].arn",
            "principal[1].account",
            "principal[1].secret_key",
        ]
    );
    let lines: Vec<Option<usize>> = error.problems().iter().map(|problem| problem.line).collect();
    assert_eq!(lines, [3, 5, 2, 6, 4, 7, 7, 7].map(Some), "a missing field has the line of its section");
    assert!(!error.to_string().contains("s3cret"));
    let twice = principals_in(&private_file(&directory, &PRINCIPAL.repeat(2), 0o600)).unwrap_err();
    let keys: Vec<&str> = twice.problems().iter().map(|problem| problem.key.as_str()).collect();
    assert_eq!(keys, ["principal[1].access_key", "principal[1].certificate"]);
}

/// Each text has one mistake in the midst of secrets: the error names its place and shows none of them.
#[test]
fn mistakes_in_the_form_of_principals_name_line_and_field_and_never_a_value() {
    let directory = tempfile::tempdir().unwrap();
    let good = "[[principal]]\naccess_key = \"AKIA1\"\nsecret_key = \"s3cret-one\"\narn = \"arn:aws:iam::111122223333:user/a\"\n\
                account = \"111122223333\"\n";
    principals_in(&private_file(&directory, good, 0o600)).unwrap();
    let cases = [
        ("secret_key = \"s3cret-one\"", "secret_key = \"s3cret-one", "line 3: "),
        ("secret_key = \"s3cret-one\"", "secret_key = s3cret-one", "line 3: "),
        ("secret_key = \"s3cret-one\"", "secret_key \"s3cret-one\"", "line 3: "),
        ("secret_key = \"s3cret-one\"", "secret_key = \"s3cret-one\\q\"", "line 3: "),
        (
            "secret_key = \"s3cret-one\"",
            "secret_key = [\"s3cret-one\"]",
            "line 3, principal[0].secret_key: must be a text",
        ),
        ("secret_key = ", "secret_key = \"s3cret-two\"\nsecret_key = ", "line 4: duplicate key"),
        ("secret_key = ", "secretkey = ", "line 3, principal[0]: has an unknown field"),
        (
            "account = \"111122223333\"",
            "account = 111122223333",
            "line 5, principal[0].account: must be a text in quotes",
        ),
        (
            "account = ",
            "administrator = \"s3cret\"\naccount = ",
            "line 5, principal[0].administrator: must be true or false",
        ),
        ("account = ", "policies = \"s3cret\"\naccount = ", "line 5, principal[0].policies: must be a list"),
        ("account = ", "policies = [\n  7]\naccount = ", "line 6, principal[0].policies[0]: must be a text"),
        ("account = ", "tags = { s3cret = 7 }\naccount = ", "line 5, principal[0].tags: must have texts"),
        ("[[principal]]", "s3cret = 1\n[[principal]]", "line 1, file: has something else"),
        ("[[principal]]", "[[principals]]", "line 1, file: has something else"),
    ];
    for (from, to, expected) in cases {
        let text = good.replacen(from, to, 1);
        let error = principals_in(&private_file(&directory, &text, 0o600)).unwrap_err().to_string();
        assert!(error.contains(&format!("\n  {expected}")), "{text}\n{error}");
        assert!(!error.contains("s3cret"), "{text}\n{error}");
    }
}

#[test]
fn principals_are_read_in_the_encodings_that_editors_write() {
    let directory = tempfile::tempdir().unwrap();
    let path = private_file(&directory, "", 0o600);
    let text = PRINCIPAL.replace('\n', "\r\n");
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [[&b"\xef\xbb\xbf"[..], text.as_bytes()].concat(), [&b"\xff\xfe"[..], &utf_16].concat()] {
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(principals_in(&path).unwrap()[0].access_key, "meridian");
    }
}

#[test]
fn root_key_survives_the_file_and_is_private() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("root.key");
    create_root_key(&path).unwrap();
    assert_eq!(*read_root_key(&path).unwrap().expose_for_file(), std::fs::read_to_string(&path).unwrap());
    assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_matches!(create_root_key(&path), Err(RootKeyError::Write { .. }), "never overwritten");
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    assert_matches!(read_root_key(&path), Err(RootKeyError::File { .. }));
}

#[test]
fn short_passphrase_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let good = read_passphrase(&private_file(&directory, "correct horse battery\nignored", 0o600)).unwrap();
    assert_eq!(good.as_str(), "correct horse battery");
    assert_matches!(
        read_passphrase(&private_file(&directory, "short\nlong second line", 0o600)),
        Err(RootKeyError::File { .. })
    );
}

#[test]
fn rate_quotas_are_off_unless_the_file_sets_them_and_own_ones_replace_those_of_aws() {
    use kms_service::RateClass;
    let text = |lines: &str| template(None, "127.0.0.1:8711", None).replace("[quotas]", &format!("[quotas]\n{lines}"));
    let rates = |lines| {
        let config = NodeConfig::parse(&text(lines), Path::new("/etc/meridian")).unwrap();
        let rates = config.request_rates.in_region(&config.region).0;
        ["rsa", "CreateKey"].map(|name| rates.get(&RateClass::parse(name).unwrap()).copied())
    };
    assert_eq!(rates(""), [None, None]);
    assert_eq!(rates("requests_per_second = { rsa = 7 }"), [Some(7), None]);
    assert_eq!(rates("aws_request_rates = true\nrequests_per_second = { CreateKey = 9 }"), [Some(1_000), Some(9)]);

    let problems =
        NodeConfig::parse(&text("requests_per_second = { Encrypt = 5, rsa = 0 }"), Path::new(".")).unwrap_err();
    let keys: Vec<String> = problems.into_iter().map(|problem| problem.key).collect();
    assert_eq!(keys, ["quotas.requests_per_second.Encrypt", "quotas.requests_per_second.rsa"]);
}

#[test]
fn quota_on_the_command_line_is_a_known_name_and_a_number_in_range() {
    assert_eq!(parse_quota("keys_per_account=5"), Ok(("keys_per_account", 5)));
    assert_eq!(parse_quota("aliases_per_key=10000"), Ok(("aliases_per_key", 10_000)));
    for bad in ["", "keys=5", "keys_per_account", "keys_per_account=", "keys_per_account=0", "grants_per_key=1000001"] {
        assert!(parse_quota(bad).is_err(), "{bad}");
    }
}
