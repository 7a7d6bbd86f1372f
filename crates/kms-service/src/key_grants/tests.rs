//! Compares the index of demands with a walk through all grants of the grantee.

use super::*;
use crate::authorise::terms_of;
use kms_core::regional::GrantConstraints;
use kms_policy::{AccessRequest, Action, CallerPolicies, KeyResource, Principal, PrincipalKind, decide_on_key};
use kms_types::{AccountId, EncryptionContext, GrantOperation, KeyId, NameEpoch, Timestamp};
use shake::{ExtendableOutput as _, Shake128, Shake128Reader, Update as _, XofReader as _};
use std::collections::{BTreeMap, BTreeSet};

const ALICE: &str = "arn:aws:iam::111122223333:user/alice";
const BOB: &str = "arn:aws:iam::111122223333:user/bob";
const SOURCES: [Option<&str>; 4] = [None, None, Some("arn:aws:s3:::one"), Some("arn:aws:s3:::two")];
/// Allows nothing to the callers of these tests.
const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow",
    "Principal":{"AWS":"arn:aws:iam::111122223333:user/admin"},"Action":"kms:*","Resource":"*"}]}"#;

struct Dice(Shake128Reader);

impl Dice {
    fn new(seed: u64) -> Self {
        let mut hash = Shake128::default();
        hash.update(&seed.to_be_bytes());
        Self(hash.finalize_xof())
    }

    fn below(&mut self, limit: usize) -> usize {
        let mut byte = [0];
        self.0.read(&mut byte);
        usize::from(byte[0]) % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Draws pairs whose keys may differ only in case. The Kelvin sign is a capital of `k`.
    fn pairs(&mut self, most: usize) -> BTreeMap<String, String> {
        let keys = ["k", "K", "\u{212a}", "volume", "Volume", "ä", "Ä"];
        (0..self.below(most + 1)).map(|_| (self.pick(&keys).to_owned(), self.pick(&["x", "X"]).to_owned())).collect()
    }

    fn grant(&mut self) -> Arc<GrantRecord> {
        let mut constraints =
            GrantConstraints { source_arn: self.pick(&SOURCES).map(Into::into), ..Default::default() };
        if self.below(3) == 0 {
            constraints.encryption_context_equals = Some(self.pairs(3));
        }
        if self.below(3) == 0 {
            constraints.encryption_context_subset = Some(self.pairs(3));
        }
        let operations = [GrantOperation::Decrypt, GrantOperation::CreateGrant, GrantOperation::DescribeKey];
        let operations = (0..3).map(|_| self.pick(&operations)).collect();
        let grantee = GrantPrincipal::Arn(self.pick(&[ALICE, ALICE, ALICE, BOB]).to_owned());
        Arc::new(GrantRecord { grantee, operations, constraints, ..plain_grant(self.below(128)) })
    }
}

fn account() -> AccountId {
    AccountId::parse("111122223333").unwrap()
}

fn plain_grant(number: usize) -> GrantRecord {
    GrantRecord {
        key_id: KeyId::single_region([1; 16]),
        account: account(),
        grant_id: GrantId::parse(&format!("{number:064x}")).unwrap(),
        name: None,
        created_at: Timestamp::from_millis(0),
        grantee: GrantPrincipal::Arn(ALICE.to_owned()),
        retiring: None,
        names: NameEpoch::FIRST,
        issuing_account: account(),
        operations: BTreeSet::from([GrantOperation::Decrypt]),
        constraints: GrantConstraints::default(),
    }
}

fn of_alice<'a>(action: Action) -> RequestContext<'a> {
    let alice = Principal {
        arn: ALICE,
        account: account(),
        kind: PrincipalKind::User,
        named_since: NameEpoch::FIRST,
        former_names: &[],
    };
    RequestContext::new(action, alice)
}

fn candidates(grants: &KeyGrants, context: &RequestContext<'_>) -> Vec<GrantRecord> {
    let mut found = Vec::new();
    let _all = grants.walk_for(ALICE, context, &mut |grant| {
        found.push(grant.clone());
        ControlFlow::Continue(())
    });
    found.sort();
    found
}

#[test]
fn the_index_finds_every_grant_that_allows_a_request_and_no_former_one() {
    let policy = crate::entry::compile(POLICY, NameEpoch::FIRST);
    let key = KeyResource { arn: "arn:aws:kms:us-east-1:111122223333:key/1", account: &account(), policy: &policy };
    let mut allowed_by_constrained = 0;

    for seed in 0..20 {
        let mut dice = Dice::new(seed);
        let grants = KeyGrants::default();
        let mut all = BTreeMap::new();
        for step in 0..300 {
            let grant = dice.grant();
            if dice.below(5) == 0 {
                grants.remove(&grant.grant_id);
                all.remove(&grant.grant_id);
            } else {
                grants.insert(&grant);
                all.insert(grant.grant_id, grant);
            }

            let pairs: EncryptionContext = dice.pairs(4).into_iter().collect();
            let child = dice.grant();
            let child = terms_of(&child);
            let mut context = match dice.below(6) {
                0 => of_alice(Action::DescribeKey),
                1 => of_alice(Action::Decrypt),
                2 => of_alice(Action::CreateGrant).new_grant(&child),
                _ => of_alice(Action::Decrypt).encryption_context(&pairs),
            };
            if let Some(source) = dice.pick(&SOURCES) {
                context = context.source_arn(source);
            }

            let policies = CallerPolicies { identity: &[], boundary: None, session: &[] };
            let request = AccessRequest { context: &context, policies };
            let allows =
                |grant: &&GrantRecord| decide_on_key(&request, &key, [(grant.grant_id, terms_of(grant))]).is_allowed();
            let found = candidates(&grants, &context);
            let expected: Vec<_> = all.values().map(|grant| &**grant).filter(allows).collect();
            assert_eq!(found.iter().filter(allows).collect::<Vec<_>>(), expected, "seed {seed}, step {step}");
            allowed_by_constrained += expected.iter().filter(|it| it.constraints.context_subset().is_some()).count();
        }

        let constraints =
            all.values().flat_map(|it| [it.constraints.context_equals(), it.constraints.context_subset()]);
        let names: BTreeSet<_> =
            constraints.flatten().flat_map(BTreeMap::keys).map(|name| name.to_lowercase()).collect();
        assert_eq!(grants.context_names_for(ALICE), Vec::from_iter(names), "seed {seed}");

        all.keys().for_each(|grant_id| grants.remove(grant_id));
        assert_eq!(grants.0.get().unwrap().context_names.all(), [""; 0], "seed {seed}");
        assert!(grants.0.get().unwrap().by_demands.is_empty(), "seed {seed}");
    }
    assert!(allowed_by_constrained > 1_000, "{allowed_by_constrained}");
}

#[test]
fn a_request_reads_one_grant_although_each_of_its_pairs_is_in_many() {
    let pairs = |number: usize| {
        let pairs = [("service", 0), ("tenant", number / 50), ("table", number % 50)];
        pairs.into_iter().map(|(key, value)| (key.to_owned(), value.to_string()))
    };
    let grants = KeyGrants::default();
    for number in 0..2_500 {
        let mut grant = plain_grant(number);
        grant.constraints.encryption_context_subset = Some(pairs(number).collect());
        grants.insert(&Arc::new(grant));
    }

    for (number, expected) in [(0, 1), (1_234, 1), (2_499, 1), (2_500, 0)] {
        let context: EncryptionContext = pairs(number).chain([("row".to_owned(), "7".to_owned())]).collect();
        assert_eq!(candidates(&grants, &of_alice(Action::Decrypt).encryption_context(&context)).len(), expected);
    }
}
