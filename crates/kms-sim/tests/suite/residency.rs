//! Random commands of every Region and a witness, on every way by which material reaches a Region. The checks keep their
//! own record of tags and rules, and judge each command by what it has changed.

use kms_core::LogPosition;
use kms_core::control::{
    ActivateMaterial, AddReplica, ControlBody, ControlCommand, ControlOutcome, ControlState, CreateKeySet, FormatLevel,
    Holder, InitialProperties, KeptProperties, KeySet, MaterialVersion, MembershipBody, NewMember,
    OfferImportedMaterial, ProposalId, PutResidencyRules, RecoveryBody, Refusal, RegionRole, RegisterRegion,
    ResealMaterial, ResidencyException, ResidencyRule, RestoreKeySet, RestoreMaterial, StageMaterial, UpdatePrimary,
};
use kms_sim::cast;
use kms_sim::random::Random;
use kms_types::{KeyId, KeyMaterialId, KeySpec, KeyUsage, Origin, RegionName, RotationType, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const WITNESS: usize = cast::HOLDING_REGIONS;
/// The ways by which a Region gets material or the primary role.
const WAYS: [&str; 7] = ["create", "replicate", "rotate", "import", "reseal", "promote", "join"];

type Replicas = BTreeSet<(KeyId, RegionName)>;

#[derive(Default)]
struct Run {
    state: ControlState,
    index: u64,
    /// The replicas that have the tag.
    tagged: Replicas,
    /// The Regions that the rule allows, and the accepted exceptions.
    rule: Option<(BTreeSet<RegionName>, Replicas)>,
}

/// A command, and the Region whose replica it gives the tag or takes it from.
struct Drawn {
    way: &'static str,
    proposer: RegionName,
    body: ControlBody,
    tags: Option<(RegionName, bool)>,
}

fn properties(is_tagged: bool) -> KeptProperties {
    let tags = is_tagged.then(|| ("data".to_owned(), "home".to_owned())).into_iter().collect();
    KeptProperties {
        properties: InitialProperties { tags, ..Default::default() },
        enabled: true,
        awaits_deletion: false,
        stamps: None,
    }
}

fn any_region(random: &mut Random, count: usize) -> RegionName {
    cast::region(random.pick(&Vec::from_iter(0..count)).unwrap())
}

fn version<'a>(id: KeyMaterialId, from: &RegionName, to: impl Iterator<Item = &'a RegionName>) -> MaterialVersion {
    let at = Timestamp::from_millis(1);
    MaterialVersion {
        material_id: id,
        created_at: at,
        rotation_type: None,
        boxes: to.map(|to| (to.clone(), cast::sealed(from, to, &id))).collect(),
        activation: Some(kms_core::control::Activation { at, without: BTreeSet::new(), by: None }),
        description: String::new(),
        imported_by: BTreeSet::new(),
    }
}

/// Returns what a Region has of a key: its boxes that open, and its place as a holder or the primary.
fn share(set: Option<&Arc<KeySet>>, region: &RegionName) -> BTreeSet<String> {
    let Some((set, holder)) = set.and_then(|set| Some((set, set.holders.get(region)?))) else { return BTreeSet::new() };
    let usable = set.materials.iter().filter(|it| !holder.unopened.contains(&it.material_id));
    let usable = usable.filter(|_| !set.is_external() || set.primary == *region).map(|it| it.material_id.to_string());
    usable.chain(["holder".to_owned()]).chain((set.primary == *region).then(|| "primary".to_owned())).collect()
}

impl Run {
    fn start() -> Self {
        let mut run = Self::default();
        let mut founders = Vec::new();
        for (node_id, n) in (1..).zip(0..=WITNESS) {
            let (region, witness) = (cast::region(n), n == WITNESS);
            let (role, key) = if witness { (RegionRole::Witness, vec![]) } else { (RegionRole::Full, vec![1]) };
            let body = RegisterRegion { sealing_public_key: key, role, signing_public_key: Vec::new() };
            run.apply(&region, ControlBody::RegisterRegion(body));
            founders.push(NewMember { node_id, region, address: "host:1".to_owned(), witness });
        }
        run.apply(&cast::region(0), ControlBody::RaiseFormat(FormatLevel::LATEST));
        run.apply(&cast::region(0), ControlBody::Membership(MembershipBody::Record(founders)));
        run
    }

    fn apply(&mut self, region: &RegionName, body: ControlBody) -> ControlOutcome {
        self.index += 1;
        let (proposal_id, at) = (ProposalId(u128::from(self.index).to_be_bytes()), Timestamp::from_millis(self.index));
        let command = ControlCommand { proposal_id, region: region.clone(), at, body };
        self.state.apply(LogPosition { term: 1, index: self.index }, &command).outcome
    }

    fn is_allowed(&self, key_id: KeyId, region: &RegionName) -> bool {
        let is_bound = self.tagged.iter().any(|(tagged, _)| *tagged == key_id);
        self.rule.as_ref().is_none_or(|(allow, accepted)| {
            !is_bound || allow.contains(region) || accepted.contains(&(key_id, region.clone()))
        })
    }

    fn violations(&self) -> Replicas {
        let held = self.state.key_sets().flat_map(|set| set.holders.keys().map(|it| (set.key_id, it.clone())));
        held.filter(|(key_id, region)| !self.is_allowed(*key_id, region)).collect()
    }

    fn draw_rules(&self, random: &mut Random) -> Drawn {
        let rule = ResidencyRule {
            name: "home".to_owned(),
            accounts: BTreeSet::new(),
            tag: Some(("data".to_owned(), "home".to_owned())),
            keys: BTreeSet::new(),
            allow: (0..2).map(|_| any_region(random, WITNESS)).collect(),
        };
        let held = self.state.key_sets().flat_map(|set| set.holders.keys().map(|it| (set.key_id, it.clone())));
        let exception = |(key_id, region)| ResidencyException { key_id, region, rule: Some(rule.name.clone()) };
        let accepted = held.filter(|_| random.percent(40)).map(exception).collect();
        let expected_version = self.state.residency().map_or(0, |rules| rules.version);
        let body = ControlBody::PutResidencyRules(PutResidencyRules { expected_version, rules: vec![rule], accepted });
        Drawn { way: "rules", proposer: any_region(random, WITNESS + 1), body, tags: None }
    }

    /// Creates a key, or brings it back from a backup.
    fn draw_key(&self, key_id: KeyId, random: &mut Random) -> Drawn {
        let (region, is_tagged) = (any_region(random, WITNESS), random.percent(40));
        let (id, initial) = (cast::material(self.index), properties(is_tagged).properties);
        let (account, spec, usage) = (cast::account(), KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt);
        let (way, body) = if random.percent(50) {
            let first = random.percent(50).then(|| (id, cast::sealed(&region, &region, &id)));
            let origin = if first.is_some() { Origin::AwsKms } else { Origin::External };
            ("create", ControlBody::CreateKeySet(CreateKeySet { key_id, account, spec, usage, origin, first, initial }))
        } else {
            let created_at = Timestamp::from_millis(1);
            let set = KeySet {
                key_id,
                account,
                spec,
                usage,
                origin: Origin::AwsKms,
                created_at,
                primary: region.clone(),
                epoch: 2,
                holders: BTreeMap::from([(region.clone(), Holder::new(created_at, initial))]),
                rotation: None,
                primary_claim: None,
                rotation_set_at: kms_types::Timestamp::default(),
                disable_order: Default::default(),
                on_demand_rotations: 0,
                materials: vec![version(id, &region, [&region].into_iter())],
            };
            ("restore", ControlBody::RestoreKeySet(RestoreKeySet(Arc::new(set))))
        };
        Drawn { way, proposer: region.clone(), body, tags: Some((region, is_tagged)) }
    }

    fn draw_change(&self, set: &KeySet, random: &mut Random) -> Drawn {
        let (key_id, expected_epoch, primary) = (set.key_id, set.epoch, set.primary.clone());
        let (holder, entry) = random.pick(&Vec::from_iter(&set.holders)).unwrap();
        let (holder, added_at, other) = (holder.clone(), entry.added_at, any_region(random, WITNESS));
        let (material_id, is_tagged) = (cast::material(self.index), random.percent(35));
        let ids = || set.materials.iter().filter(|_| !set.is_external()).map(|it| it.material_id);
        let boxes = |to: &RegionName| ids().map(|id| (id, cast::sealed(&primary, to, &id))).collect();
        let (recovery, kept) = (ControlBody::Recovery, properties(is_tagged));
        let (way, proposer, body, tagged) = match random.below(10) {
            0 => {
                let (replica, initial, primary_tags) = (other.clone(), kept.properties, BTreeMap::new());
                let body = AddReplica { key_id, expected_epoch, boxes: boxes(&other), replica, initial, primary_tags };
                ("replicate", primary, ControlBody::AddReplica(body), Some(other))
            }
            1 | 2 if entry.status != kms_core::control::HolderStatus::Ready => {
                ("ready", holder, ControlBody::ReplicaReady { key_id, added_at }, None)
            }
            // A Region that was cut off reports a tag that the rule would have refused.
            1 | 2 => {
                let kept = KeptProperties { stamps: Some(Default::default()), ..kept };
                ("tag", holder.clone(), recovery(RecoveryBody::KeepProperties { key_id, added_at, kept }), Some(holder))
            }
            3 | 4 if set.staged().is_some() => {
                let (material_id, without) = (set.staged().unwrap().material_id, BTreeSet::new());
                let body = ActivateMaterial { key_id, expected_epoch, material_id, without, on_demand_limit: 25 };
                ("activate", primary, ControlBody::ActivateMaterial(body), None)
            }
            3 | 4 if set.is_external() => {
                let body = OfferImportedMaterial { key_id, expected_epoch, material_id, description: String::new() };
                ("import", primary, ControlBody::OfferImportedMaterial(body), None)
            }
            3 | 4 => {
                let body = StageMaterial {
                    key_id,
                    expected_epoch,
                    material_id,
                    rotation_type: RotationType::OnDemand,
                    boxes: version(material_id, &primary, set.holders.keys()).boxes,
                    next_rotation_at: None,
                    on_demand_limit: 25,
                };
                ("rotate", primary, ControlBody::StageMaterial(body), None)
            }
            5 | 6 if entry.unopened.is_empty() => {
                let body =
                    RecoveryBody::ReportUnopened { key_id, added_at, materials: ids().collect(), checksum: None };
                ("report", holder, recovery(body), None)
            }
            5 | 6 if holder != primary => {
                let registered_at = self.state.region(&holder).unwrap().registered_at;
                let boxes = entry.unopened.iter().map(|id| (*id, cast::sealed(&primary, &holder, id))).collect();
                let body = ResealMaterial { key_id, region: holder, registered_at, boxes };
                ("reseal", primary, recovery(RecoveryBody::ResealMaterial(body)), None)
            }
            // The imported versions of a new primary are not its gain, so only generated keys move.
            7 if !set.is_external() => {
                let body = UpdatePrimary { key_id, from: primary, to: holder, expected_epoch, is_departure: false };
                ("promote", any_region(random, WITNESS + 1), ControlBody::UpdatePrimary(body), None)
            }
            _ => {
                let joins = (!set.is_held_by(&other)).then_some(kept);
                let versions = vec![version(material_id, &other, set.holders.keys().chain([&other]))];
                let versions = if set.is_external() { Vec::new() } else { versions };
                let on_behalf_of = random.percent(70).then(|| other.clone());
                let proposer = if on_behalf_of.is_some() { any_region(random, WITNESS) } else { other.clone() };
                let tagged = joins.as_ref().map(|_| other);
                let body = RestoreMaterial {
                    key_id,
                    versions,
                    on_demand_rotations: 0,
                    joins,
                    primary_epoch: None,
                    rotation: None,
                    on_behalf_of,
                };
                ("join", proposer, recovery(RecoveryBody::RestoreMaterial(Box::new(body))), tagged)
            }
        };
        Drawn { way, proposer, body, tags: tagged.map(|region| (region, is_tagged)) }
    }

    /// Applies one command and checks its effect. Returns its way and its outcome.
    fn step(&mut self, seed: u64, random: &mut Random) -> (&'static str, ControlOutcome) {
        let key_id = cast::multi_region_key(random.below(1 + self.index / 40));
        let before = self.state.key_set(&key_id).cloned();
        let Drawn { way, proposer, body, tags } = match &before {
            _ if random.percent(8) => self.draw_rules(random),
            Some(set) => self.draw_change(set, random),
            None => self.draw_key(key_id, random),
        };
        let violations = self.violations();
        let outcome = self.apply(&proposer, body.clone());
        if outcome != ControlOutcome::Done {
            return (way, outcome);
        }
        assert_ne!(proposer, cast::region(WITNESS), "seed {seed}: the witness has done {body:?}");
        match tags {
            Some((region, true)) => drop(self.tagged.insert((key_id, region))),
            Some((region, false)) => drop(self.tagged.remove(&(key_id, region))),
            None => {}
        }
        if let ControlBody::PutResidencyRules(put) = &body {
            let accepted = put.accepted.iter().map(|it| (it.key_id, it.region.clone())).collect();
            self.rule = Some((put.rules[0].allow.clone(), accepted));
            assert_eq!(self.violations(), Replicas::new(), "seed {seed}: accepted {put:?}");
        }
        // A tag that a Region has already, and the only copy of a key or a version, are facts and not requests.
        let lacked = |set: &Arc<KeySet>| !set.is_external() || set.materials.iter().any(|it| it.imported_by.is_empty());
        let is_fact = matches!(way, "tag" | "restore") || way == "join" && before.as_ref().is_some_and(lacked);
        assert!(is_fact || self.violations().is_subset(&violations), "seed {seed}: {body:?} adds a violation");
        for region in (0..WITNESS).map(cast::region) {
            let (had, has) = (share(before.as_ref(), &region), share(self.state.key_set(&key_id), &region));
            let may_gain = way == "restore" || self.is_allowed(key_id, &region);
            assert!(has.is_subset(&had) || may_gain, "seed {seed}: {region} gains by {body:?}");
            let is_confirmed = before.as_ref().is_none_or(|set| set.is_held_by(&proposer));
            assert!(has.is_empty() || !had.is_empty() || is_confirmed, "seed {seed}: {region} joins by {body:?}");
        }
        (way, outcome)
    }
}

#[test]
fn a_region_gains_only_what_the_rules_allow_and_a_holder_confirms() {
    let (mut done, mut forbidden, mut refusals) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for seed in 0..150 {
        let (mut run, mut random) = (Run::start(), Random::new(seed));
        for _ in 0..150 {
            match run.step(seed, &mut random) {
                (way, ControlOutcome::Done) => drop(done.insert(way)),
                (way, ControlOutcome::Refused(Refusal::ResidencyForbidden { .. })) => drop(forbidden.insert(way)),
                (_, ControlOutcome::Refused(refusal)) => refusals.push(refusal),
            }
        }
        run.state.check_invariants().unwrap();
    }
    for way in WAYS {
        assert!(done.contains(way) && forbidden.contains(way), "{way} was not both accepted and forbidden");
    }
    assert!(done.contains("restore") && !forbidden.contains("restore"), "a rule has kept out the only copy of a key");
    assert!(refusals.contains(&Refusal::Witness) && refusals.contains(&Refusal::NotConfirmed));
}
