//! Renewal and `node --check` with the cluster's own authority and with a company's.

use super::*;
use kms_node::config::NodeConfig;
use kms_types::with_causes;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, DnValue, IsCa, Issuer, KeyPair, SanType};
use std::os::unix::fs::PermissionsExt as _;

const NODE: [&str; 2] = ["us-east-1/node.pem", "us-east-1/node-key.pem"];

/// What `meridian init` wrote for two Regions.
struct Written(tempfile::TempDir);

/// A certificate with its key.
struct Made {
    pem: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Written {
    fn new() -> Self {
        let written = Self(tempfile::tempdir().unwrap());
        let line = format!(
            "meridian init --out {} --cluster-id prod --account 111122223333 --region us-east-1=10.0.0.1 --region eu-west-1=b.c",
            written.0.path().display()
        );
        crate::cli::tests::init(&line).unwrap();
        written
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn put(&self, file: &str, text: &str) {
        std::fs::write(self.path(file), text).unwrap();
    }

    fn certificates(&self) -> [Vec<u8>; 4] {
        [NODE[0], NODE[1], "eu-west-1/node.pem", "operator.pem"].map(|file| std::fs::read(self.path(file)).unwrap())
    }

    fn renew(&self, regions: &[&str]) -> Result<(), String> {
        let regions: Vec<String> = regions.iter().map(|&region| region.to_owned()).collect();
        renew(self.0.path(), &regions).map_err(|error| with_causes(error.as_ref()))
    }

    /// Returns the warnings, or the mistakes.
    fn check(&self, region: &str) -> Result<Vec<String>, String> {
        let config = NodeConfig::load(&self.path(region).join("node.toml")).unwrap();
        kms_node::node::check(&config).map(|checked| checked.warnings).map_err(|error| error.to_string())
    }

    /// Makes the nodes trust these certificates.
    fn trust(&self, pem: &str) {
        ["us-east-1/ca.pem", "eu-west-1/ca.pem"].iter().for_each(|file| self.put(file, pem));
    }

    /// Writes a certificate and its key to two files.
    fn install(&self, [certificate, key]: [&str; 2], made: &Made, more: &str) {
        self.put(certificate, &(made.pem.clone() + more));
        self.put(key, &made.issuer.key().serialize_pem());
    }
}

fn make(name: &str, by: Option<&Made>, change: impl FnOnce(&mut CertificateParams)) -> Made {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::CountryName, DnValue::PrintableString("CH".try_into().unwrap()));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change(&mut params);
    let certificate = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, &by.issuer));
    Made { pem: certificate.unwrap().pem(), issuer: Issuer::new(params, key) }
}

fn expired(params: &mut CertificateParams) {
    params.not_after = rcgen::date_time_ymd(2020, 1, 1);
}

/// Makes a certificate that the Region us-east-1 can use, unless it is changed.
fn node(by: &Made, change: impl FnOnce(&mut CertificateParams)) -> Made {
    make("node", Some(by), |params| {
        params.is_ca = IsCa::NoCa;
        params.subject_alt_names = vec![
            SanType::URI("spiffe://prod/region/us-east-1".try_into().unwrap()),
            SanType::DnsName("kms.example.com".try_into().unwrap()),
            SanType::DnsName("us-east-1.meridian.internal".try_into().unwrap()),
        ];
        change(params);
    })
}

const AUTHORITY: [&str; 2] = ["ca/ca.pem", "ca/ca-key.pem"];

#[test]
fn renewed_certificates_are_new_and_fit() {
    let written = Written::new();
    let first = written.certificates();
    written.renew(&["us-east-1"]).unwrap();
    let second = written.certificates();
    let changed = |a: &[Vec<u8>], b: &[Vec<u8>]| a.iter().zip(b).map(|(a, b)| a != b).collect::<Vec<_>>();
    assert_eq!(changed(&first, &second), [true, true, false, false]);
    written.renew(&[]).unwrap();
    assert_eq!(changed(&second, &written.certificates()), [true; 4]);
    assert_eq!([written.check("us-east-1"), written.check("eu-west-1")], [Ok(Vec::new()), Ok(Vec::new())]);
    written.renew(&["sa-east-1"]).unwrap_err();
    principal(written.0.path(), "app").unwrap();
    principal(written.0.path(), "app").unwrap_err();
    principal(written.0.path(), "a/b").unwrap_err();
}

#[test]
fn a_named_administrator_in_place_of_the_first_one_keeps_its_name() {
    let written = Written::new();
    let ((cluster, authority), name) = (open(written.0.path()).unwrap(), OperatorName::parse("second").unwrap());
    let rights = kms_types::Rights::Admin;
    authority.issue_named_operator(&name, rights).unwrap().replace(written.0.path(), "operator").unwrap();
    written.renew(&[]).unwrap();
    let chain = kms_tls::certificates(&written.path("operator.pem")).unwrap();
    assert_eq!(PeerIdentity::from_chain(Some(&chain), &cluster.cluster_id), Ok(PeerIdentity::Operator(name, rights)));
}

#[test]
fn a_companys_root_or_intermediate_authority_renews_and_keeps_the_names() {
    let root = make("root", None, |_| {});
    for authority in [&root, &make("issuing", Some(&root), |_| {})] {
        let written = Written::new();
        written.trust(&root.pem);
        written.install(AUTHORITY, authority, &root.pem);
        written.install(NODE, &node(&root, |_| {}), "");
        written.renew(&[]).unwrap();
        assert_eq!([written.check("us-east-1"), written.check("eu-west-1")], [Ok(Vec::new()), Ok(Vec::new())]);
        assert!(hosts_in(&written.path(NODE[0])).contains(&"kms.example.com".to_owned()));
    }
}

#[test]
fn a_renewal_that_would_not_verify_changes_nothing() {
    let company = make("company", None, |_| {});
    let mismatch = Made { pem: company.pem.clone(), ..make("company", None, |_| {}) };
    for (authority, expected) in [
        (&company, "was not issued by the CA (verified with"),
        (&mismatch, "none of its certificates belongs to the private key"),
        (&make("former", None, expired), "its certificate has expired"),
        (&node(&company, |_| {}), "it needs CA:true"),
    ] {
        let written = Written::new();
        let before = written.certificates();
        // One node trusts the company, and the other does not yet.
        written.put("us-east-1/ca.pem", &company.pem);
        written.install(AUTHORITY, authority, "");
        let error = written.renew(&[]).unwrap_err();
        assert!(error.contains(expected), "{error}");
        assert_eq!(written.certificates(), before);
    }
}

#[test]
fn the_check_refuses_what_others_would_refuse() {
    let (written, root) = (Written::new(), make("root", None, |_| {}));
    written.trust(&root.pem);
    type Change = fn(&mut CertificateParams);
    let cases: [(Change, &str); 5] = [
        (|it| drop(it.subject_alt_names.pop()), "lacks the DNS name us-east-1.meridian.internal"),
        (|it| it.extended_key_usages = vec![ClientAuth], "lacks the extended key usage serverAuth"),
        (|it| it.extended_key_usages = vec![ServerAuth], "lacks the extended key usage clientAuth"),
        (expired, "has expired: other Regions and operators refuse it"),
        (|it| it.not_before = rcgen::date_time_ymd(4000, 1, 1), "is not valid yet"),
    ];
    for (change, expected) in cases {
        written.install(NODE, &node(&root, change), "");
        let mistakes = written.check("us-east-1").unwrap_err();
        assert!(mistakes.contains(expected), "{mistakes}");
    }
    written.install(NODE, &node(&root, |_| {}), "");
    written.check("us-east-1").unwrap();
    std::fs::set_permissions(written.path(NODE[1]), std::fs::Permissions::from_mode(0o644)).unwrap();
    written.put("us-east-1/data", "a file");
    let config = std::fs::read_to_string(written.path("us-east-1/node.toml")).unwrap();
    written.put("us-east-1/node.toml", &config.replace("127.0.0.1:8730", "127.0.0.1:8710"));
    let mistakes = written.check("us-east-1").unwrap_err();
    for expected in ["node-key.pem has mode 0644", "data is not a directory", "has the port of api.listen"] {
        assert_eq!(mistakes.matches(expected).count(), 1, "{mistakes}");
    }
}

#[test]
fn only_certificates_in_use_cause_a_warning_when_they_expire() {
    let (written, root, former) = (Written::new(), make("root", None, |_| {}), make("root", None, expired));
    let (issuing, spare) = (make("issuing", Some(&root), |_| {}), make("issuing", Some(&former), expired));
    written.trust(&(former.pem.clone() + &root.pem));
    written.install(NODE, &node(&issuing, |_| {}), &[&*spare.pem, &issuing.pem, &former.pem].concat());
    assert_eq!(written.check("us-east-1"), Ok(Vec::new()));
    written.install(NODE, &node(&former, |_| {}), "");
    let warnings = written.check("us-east-1").unwrap();
    assert!(warnings.concat().contains("has expired: Regions and operators still accept each other"), "{warnings:?}");
    written.install(NODE, &node(&spare, |_| {}), &spare.pem);
    assert!(written.check("us-east-1").unwrap_err().contains("node.pem has expired"));
}
