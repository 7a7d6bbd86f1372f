//! The files of each step after interruptions, and the reports that hold a step back.

use super::survey::{Member, Report};
use super::*;
use kms_tls::pki::Authority;
use kms_tls::{Credentials, TlsFiles, certificates};
use kms_types::with_causes;
use std::collections::BTreeSet;

const REGION: &str = "us-east-1";

/// What `meridian init` wrote, with the certificate of a principal.
struct Written(tempfile::TempDir, Directory);

impl Written {
    fn new() -> Self {
        let place = tempfile::tempdir().unwrap();
        let out = place.path().display();
        let line = format!("meridian init --out {out} --cluster-id prod --account 111122223333 --region {REGION}=a.b");
        crate::cli::tests::init(&line).unwrap();
        crate::cli::certificates::principal(place.path(), "api-key").unwrap();
        let directory = Directory::open(place.path()).unwrap();
        Self(place, directory)
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    fn read(&self, file: &str) -> Vec<u8> {
        std::fs::read(self.path(file)).unwrap()
    }

    /// Returns the survey of a node that has loaded the files of its directory.
    fn survey(&self) -> Survey {
        let [authorities, chain] =
            ["ca.pem", "node.pem"].map(|file| certificates(&self.path(REGION).join(file)).unwrap());
        let report = Ok(Report { authorities, api_chain: chain.clone(), chain, clients: Vec::new() });
        let (region, address) = (RegionName::parse(REGION).unwrap(), "a.b:8720".to_owned());
        let members = vec![Member { region, address, is_awaited: true, report }];
        Survey { members, operators: Vec::new(), revoked_serials: BTreeSet::new() }
    }

    fn write(&self, step: Step) -> Result<(), String> {
        self.1.set_step(step).unwrap();
        let written = self.1.write_own(step).and_then(|()| self.1.write_others(step, &self.survey()));
        written.map_err(|error| with_causes(error.as_ref()))
    }

    fn is_new(&self, name: &str) -> bool {
        let (cert, key) = (self.path(&format!("{name}.pem")), self.path(&format!("{name}-key.pem")));
        Credentials::load(&TlsFiles { ca: self.path("ca/next/ca.pem"), cert, key }).unwrap().verify(None).is_ok()
    }
}

#[test]
fn a_repeated_step_completes_its_files_and_changes_nothing_else() {
    let written = Written::new();
    let holders = ["operator", "principal-api-key", "us-east-1/node"];
    let all = || holders.map(|name| written.read(&format!("{name}.pem")));
    let (former, former_key) = (all(), written.read("ca/ca-key.pem"));
    written.1.begin(&written.survey()).unwrap();
    for (step, new, trusted) in [(Step::TrustBoth, 0, 2), (Step::Clients, 2, 2), (Step::Regions, 3, 2)] {
        written.write(step).unwrap();
        // An interruption between the two files of a pair leaves the new key beside the former certificate.
        for (name, certificate) in holders.iter().zip(&former) {
            std::fs::write(written.path(&format!("{name}.pem")), certificate).unwrap();
        }
        written.write(step).unwrap();
        let complete = all();
        written.write(step).unwrap();
        assert_eq!(all(), complete);
        assert_eq!(holders.iter().filter(|name| written.is_new(name)).count(), new);
        assert_eq!(certificates(&written.path("us-east-1/ca.pem")).unwrap().len(), trusted);
    }
    assert_eq!(written.read("ca/former-ca-key.pem"), former_key);
    // The last step needs no key.
    std::fs::remove_file(written.path("ca/ca-key.pem")).unwrap();
    std::fs::remove_file(written.path("us-east-1/node-key.pem")).unwrap();
    written.write(Step::DropFormer).unwrap();
    assert_eq!(written.read("us-east-1/ca.pem"), written.read("ca/next/ca.pem"));
    written.1.finish().unwrap();
    assert_eq!(written.1.step().unwrap(), None);
}

#[test]
fn the_former_key_issues_nothing_and_a_revoked_principal_gets_nothing() {
    let written = Written::new();
    let mut survey = written.survey();
    let chain = certificates(&written.path("principal-api-key.pem")).unwrap();
    let revoked = kms_tls::Presented::from_chain(Some(&chain), &written.1.cluster().cluster_id).unwrap();
    survey.revoked_serials.insert(revoked.id);
    written.1.begin(&survey).unwrap();
    written.1.write_own(Step::Clients).unwrap();
    written.1.write_others(Step::Clients, &survey).unwrap();
    assert!(written.is_new("operator") && !written.is_new("principal-api-key"));

    std::fs::copy(written.path("ca/former-ca-key.pem"), written.path("ca/ca-key.pem")).unwrap();
    assert!(written.write(Step::Regions).unwrap_err().contains("needs the new CA's key"));
    assert!(!written.is_new("us-east-1/node"));
}

#[test]
fn a_supplied_authority_is_used_unless_it_is_trusted_already() {
    let written = Written::new();
    let (next, refusal) = (written.path("ca/next"), || written.1.begin(&written.survey()).unwrap_err().to_string());
    std::fs::create_dir(&next).unwrap();
    drop(Authority::create(&written.1.cluster().cluster_id, &next).unwrap());
    let (supplied, present) = (written.read("ca/next/ca.pem"), written.read("ca/ca.pem"));
    let both = [supplied.as_slice(), &present].concat();

    std::fs::write(next.join("ca.pem"), &both).unwrap();
    assert!(refusal().contains("trusted already"));
    std::fs::write(next.join("ca.pem"), &supplied).unwrap();
    std::fs::write(written.path("us-east-1/ca.pem"), &both).unwrap();
    assert!(refusal().contains("us-east-1 trusts a CA that is not in"));
    assert_eq!(written.1.step().unwrap(), None);

    std::fs::write(written.path("us-east-1/ca.pem"), &present).unwrap();
    written.1.begin(&written.survey()).unwrap();
    written.write(Step::DropFormer).unwrap();
    assert_eq!(written.read("ca/ca.pem"), supplied);
}

#[test]
fn a_region_holds_back_every_step_whose_files_it_lacks() {
    let written = Written::new();
    written.1.begin(&written.survey()).unwrap();
    let new = written.1.new_authority().unwrap().der;
    let done = |survey: &Survey| Step::ALL.map(|step| survey.waiting_regions(step, &new).is_empty());
    let former = certificates(&written.path("us-east-1/node.pem")).unwrap();
    assert_eq!(done(&written.survey()), [false; 4]);
    written.write(Step::TrustBoth).unwrap();
    assert_eq!(done(&written.survey()), [true, true, false, false]);
    written.write(Step::Regions).unwrap();
    let mut survey = written.survey();
    assert_eq!(done(&survey), [true, true, true, false]);
    survey.members[0].report.as_mut().unwrap().api_chain = former;
    assert_eq!(done(&survey), [true, true, false, false]);
    written.write(Step::DropFormer).unwrap();
    assert_eq!(done(&written.survey()), [true; 4]);
}
