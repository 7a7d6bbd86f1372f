//! The memory of a Region for its keys: the state of the regional log's writer and the published state, without caches.
//! Run with `cargo bench -p kms-service --bench memory`.
#![expect(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a failed step ends the benchmark, and its figures go to standard output"
)]

use kms_core::regional::{CreateKey, LastUse, NewMaterial, RegionalBody, RegionalCommand, RegionalState};
use kms_policy::default_key_policy;
use kms_service::PublishedState;
use kms_types::{
    AccountId, KeyId, KeyMaterialId, KeySpec, KeyUsage, KmsOperation, NameEpoch, Origin, Partition, RegionName,
    Timestamp,
};
use stats_alloc::{INSTRUMENTED_SYSTEM, StatsAlloc};
use std::alloc::System;
use std::collections::BTreeMap;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const KEYS: u64 = 100_000;

fn main() {
    let region = RegionName::parse("us-east-1").unwrap();
    let (mut writer, published) = (RegionalState::default(), PublishedState::new(Partition::Aws, region));
    let mut submit = |body| {
        let applied = writer.apply(&RegionalCommand { at: Timestamp::from_millis(1_700_000_000_000), body });
        published.absorb_regional(&applied.changes);
    };
    println!("| {KEYS} keys | bytes for each | allocations for each | time for each |\n| --- | --- | --- | --- |");
    report("created", || (0..KEYS).for_each(|number| submit(create(number))));
    report("used once", || (0..KEYS).for_each(|number| submit(used(number))));
}

/// Prints what some work adds to the memory.
fn report(name: &str, work: impl FnOnce()) {
    let (before, started) = (ALLOCATOR.stats(), Instant::now());
    work();
    let (after, elapsed) = (ALLOCATOR.stats(), started.elapsed());
    let held = |new: usize, old: usize| u64::try_from(new - old).unwrap();
    let bytes =
        held(after.bytes_allocated, before.bytes_allocated) - held(after.bytes_deallocated, before.bytes_deallocated);
    let blocks = held(after.allocations, before.allocations) - held(after.deallocations, before.deallocations);
    let micros = elapsed.as_secs_f64() * 1e6 / 100_000.0;
    println!("| {name} | {} | {:.1} | {micros:.1} µs |", bytes / KEYS, f64::from(u32::try_from(blocks).unwrap()) / 1e5);
}

fn key_id(number: u64) -> KeyId {
    // Spread like random IDs.
    let spread = u128::from(number.wrapping_mul(0x9e37_79b9_7f4a_7c15)) << 64 | u128::from(number);
    KeyId::single_region(spread.to_be_bytes())
}

fn create(number: u64) -> RegionalBody {
    let account = AccountId::parse("111122223333").unwrap();
    let mut material_id = [0; 32];
    material_id[..8].copy_from_slice(&number.to_be_bytes());
    RegionalBody::CreateKey(Box::new(CreateKey {
        key_id: key_id(number),
        account,
        spec: KeySpec::SymmetricDefault,
        usage: KeyUsage::EncryptDecrypt,
        origin: Origin::AwsKms,
        description: String::new(),
        policy: default_key_policy(Partition::Aws, &account),
        policy_names: NameEpoch::FIRST,
        tags: BTreeMap::new(),
        material: Some(NewMaterial { material_id: KeyMaterialId::from_bytes(material_id), wrapped: Vec::new() }),
    }))
}

fn used(number: u64) -> RegionalBody {
    let request_id = [7; 16];
    let at = Timestamp::from_millis(1_700_000_000_000);
    RegionalBody::RecordUse(vec![(key_id(number), LastUse { operation: KmsOperation::Encrypt, at, request_id })])
}
