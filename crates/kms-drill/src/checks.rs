//! The checks at the end of a drill: every acknowledged change and ciphertext, in every Region.

use crate::figures::RegionFigures;
use crate::load::{POLICIES, decrypt, number_in};
use crate::registers::Register;
use crate::stage::Stage;
use crate::steps::answered;
use crate::verdict::{Changes, Ciphertexts, Findings, Promise};
use kms_client::ClientError;
use kms_proto::cluster::v1::SyncRequest;
use kms_types::RegionName;
use std::sync::Arc;
use tokio::task::JoinSet;
use tonic::Response;

/// Calls at one time to each Region while ciphertexts are checked.
const CHECKERS: usize = 8;

/// Ends the load and checks what is left of it. `lost` is the Region whose calls may have failed.
pub(crate) async fn findings(stage: &Stage, lost: Option<&RegionName>, goals: Vec<Promise>) -> Findings {
    stage.load.stop().await;
    let changes = check_changes(stage).await;
    let ciphertexts = check_ciphertexts(stage).await;
    let figures = stage.load.callers.regions.iter().map(|called| {
        let stayed_up = lost != Some(called.name());
        RegionFigures::of(called.name().as_str(), stayed_up, &called.samples())
    });
    let holders = stage.key.holders.iter().map(ToString::to_string).collect();
    Findings { regions: figures.collect(), changes, ciphertexts, holders, api_gaps: stage.api_gaps.clone(), goals }
}

/// Decrypts every acknowledged ciphertext in every Region that holds the key.
async fn check_ciphertexts(stage: &Stage) -> Ciphertexts {
    let callers = &stage.load.callers;
    let ciphertexts = Arc::new(callers.ciphertexts());
    let (mut tasks, mut regions) = (JoinSet::new(), 0_u64);
    for (index, called) in callers.regions.iter().enumerate() {
        let Some(key) = called.target.key.clone() else { continue };
        regions = regions.saturating_add(1);
        for first in 0..CHECKERS {
            let (callers, ciphertexts, key) = (Arc::clone(callers), Arc::clone(&ciphertexts), key.clone());
            tasks.spawn(async move {
                let Some(called) = callers.regions.get(index) else { return (0, None) };
                let (mut failed, mut first_error) = (0_u64, None);
                for ciphertext in ciphertexts.iter().skip(first).step_by(CHECKERS) {
                    let call = async { decrypt(&called.target, &key, ciphertext).await.map(Response::new) };
                    if let Err(error) = answered(called.name(), call).await {
                        failed = failed.saturating_add(1);
                        first_error.get_or_insert(error);
                    }
                }
                (failed, first_error)
            });
        }
    }
    let acknowledged = u64::try_from(ciphertexts.len()).unwrap_or(u64::MAX);
    let mut checked = Ciphertexts { acknowledged, regions, ..Ciphertexts::default() };
    while let Some(ended) = tasks.join_next().await {
        let (failed, first_error) = ended.unwrap_or_else(|error| (1, Some(error.to_string())));
        checked.failed = checked.failed.saturating_add(failed);
        checked.first_error = checked.first_error.or(first_error);
    }
    checked
}

/// Reads the changed properties back in every Region. The callers must have stopped.
async fn check_changes(stage: &Stage) -> Changes {
    let regions = &stage.load.callers.regions;
    let registers: Vec<_> = regions.iter().map(|called| called.registers()).collect();
    let acknowledged = registers.iter().flatten().map(|register| register.acknowledged()).sum();
    let (mut most_lost, mut unread) = (vec![0_u64; registers.len()], Vec::new());
    for reader in regions {
        if let Err(reason) = read_changes(stage, reader.name(), &registers, &mut most_lost).await {
            unread.push(reason);
        }
    }
    Changes { acknowledged, lost: most_lost.into_iter().sum(), unread }
}

/// Compares all properties with what one Region has. Raises the number of lost changes of each caller to what is
/// missing there.
async fn read_changes(
    stage: &Stage,
    reader: &RegionName,
    registers: &[[Register; 2]],
    most_lost: &mut [u64],
) -> Result<(), String> {
    let error = |error: ClientError| error.to_string();
    let mut operator = stage.operator.operator(reader).map_err(error)?;
    answered(reader, operator.sync(SyncRequest::default())).await?;
    let mut users = stage.operator.identity(reader).map_err(error)?;
    for ((called, registers), most_lost) in stage.load.callers.regions.iter().zip(registers).zip(most_lost) {
        let user = answered(reader, users.describe_user(called.target.user.clone())).await?;
        let found = POLICIES.map(|policy| user.policies.get(policy).and_then(|document| number_in(document)));
        let lost = registers.iter().zip(found).map(|(register, found)| register.lost(found)).sum();
        *most_lost = (*most_lost).max(lost);
    }
    Ok(())
}
