//! Starts the background tasks of each room, and gives each task the parts that it uses.

use super::audit;
use super::audit::checkpoints::{CheckpointParts, Checkpoints, OwnLog};
use super::audit::events::{EventParts, Events, RecordedTo};
use super::audit::faults::Faults;
use super::backups::backup_folder::{following, keeper};
use super::handles::Handles;
use super::identity::identities;
use super::key_hierarchy::root_key_change;
use super::keys::quarantine::{self, QuarantineParts};
use super::keys::{destroyed_keys, last_uses, reconciler, schedules};
use super::membership::catch_up;
use super::membership::registrar::{Registrar, RegistrarParts};
use super::membership::review::ReviewParts;
use super::process::clock_watch;
use super::process::system::SystemClock;
use super::process::tasks::Tasks;
use crate::config::NodeConfig;
use kms_core::control::AuditHead;
use kms_crypto::Entropy;
use kms_service::RegionalLog;
use kms_store::Store;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// A Region that starts waits this many of its longest election timeouts for a leader before it is ready without one.
const CATCH_UP_ELECTIONS: u32 = 3;

/// The parts of a node that only its background tasks use.
pub(super) struct TaskParts {
    pub(super) store: Arc<dyn Store>,
    pub(super) regional: Arc<dyn RegionalLog>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) clock: Arc<SystemClock>,
    pub(super) own_log: OwnLog,
}

/// Starts the tasks that every node has.
///
/// # Errors
/// Fails when the store does, or when no thread can be started.
pub(super) fn start(
    tasks: &mut Tasks,
    config: &NodeConfig,
    handles: &Arc<Handles>,
    parts: TaskParts,
) -> anyhow::Result<()> {
    let TaskParts { store, regional, entropy, clock, own_log } = parts;
    let signed = own_log.signed();

    let events_compared = CancellationToken::new();
    start_for_keys(tasks, handles, events_compared.clone());
    start_registrar(tasks, handles, &store, entropy);
    start_for_backups(tasks, handles, &regional)?;
    start_for_audit(tasks, config, handles, &store, own_log, events_compared)?;
    start_clock_watch(tasks, config, handles, &store, clock);
    start_catch_up(tasks, config, handles, signed);
    tasks.spawn("start reserve", Arc::clone(&handles.start_reserve).run(tasks.stop_token()));
    tasks.spawn_finite("settling", super::settling::run(Arc::clone(handles), tasks.stop_token()));
    Ok(())
}

/// Delays a task that only makes changes until the format level allows them.
fn from_floor<T: Future<Output = ()>>(
    handles: &Handles,
    stop: &CancellationToken,
    task: T,
) -> impl Future<Output = ()> + use<T> {
    let (control, stop) = (handles.control.clone(), stop.clone());
    async move {
        if stop.run_until_cancelled(control.until_floor()).await.is_some() {
            task.await;
        }
    }
}

/// Starts the work on callers' keys and on the Region's own.
fn start_for_keys(tasks: &mut Tasks, handles: &Handles, events_compared: CancellationToken) {
    let (Handles { keys, hierarchy, audit, .. }, stop) = (handles, tasks.stop_token());
    let service = || Arc::clone(&handles.service);
    let (pending, missing) = (Arc::clone(&keys.pending), Arc::clone(&keys.missing));
    tasks.spawn("reconciler", reconciler::run(service(), pending, missing, stop.clone()));
    tasks.spawn("schedules", schedules::run(service(), events_compared, stop.clone()));
    tasks.spawn("Region KEK rotation", from_floor(handles, &stop, Arc::clone(&hierarchy.keks).run(stop.clone())));
    tasks.spawn("root key change", root_key_change::run(hierarchy.clone(), Arc::clone(audit), stop.clone()));
    tasks.spawn("last uses", last_uses::run(service(), stop.clone()));
    tasks.spawn("destroyed keys", from_floor(handles, &stop, destroyed_keys::run(service(), stop.clone())));
    let parts = QuarantineParts {
        set_aside: Arc::clone(&keys.set_aside),
        service: service(),
        clock: Arc::clone(&handles.clock),
        audit: Arc::clone(audit),
    };
    tasks.spawn("quarantine", from_floor(handles, &stop, quarantine::run(parts, stop.clone())));
}

/// Starts the reports of the Region's positions, and the work on the backup folder if one is configured.
///
/// # Errors
/// Fails when no thread can be started.
fn start_for_backups(tasks: &mut Tasks, handles: &Handles, regional: &Arc<dyn RegionalLog>) -> std::io::Result<()> {
    let reporter = Arc::clone(&handles.backups.reporter);
    tasks.spawn("positions", reporter.run(handles.control.clone(), Arc::clone(&handles.clock), tasks.stop_token()));

    let Some(folder) = &handles.backups.folder else { return Ok(()) };
    let (source, stop) = (Arc::new(handles.backup_source()), tasks.stop_token());
    let (caught_up, stopping) = (Arc::clone(&handles.caught_up), Arc::clone(&handles.requests.stopping));
    let placement = Arc::clone(&handles.backups.placement);
    let keeper = keeper::start(Arc::clone(folder), placement, source, caught_up, stopping, stop.clone())?;
    tasks.spawn("full backups", keeper);
    tasks.spawn("backup folder", following::run(Arc::clone(folder), Arc::clone(regional), stop));
    Ok(())
}

/// Starts the task that keeps this Region's entry in the list of Regions.
fn start_registrar(tasks: &mut Tasks, handles: &Handles, store: &Arc<dyn Store>, entropy: Arc<dyn Entropy>) {
    let (Handles { service, control, member, keys, backups, .. }, stop) = (handles, tasks.stop_token());
    let registrar = Registrar::new(RegistrarParts {
        store: Arc::clone(store),
        entropy,
        service: Arc::clone(service),
        control: control.clone(),
        registration: member.registration.clone(),
        hierarchy: handles.hierarchy.clone(),
        fingerprints: Arc::clone(&member.fingerprints),
        principals: Arc::clone(&handles.identity.known),
        pending: Arc::clone(&keys.pending),
        backup_folder: backups.folder.clone(),
    });
    tasks.spawn("list of Regions", registrar.run(stop));
}

/// Catches up with the control log and reviews the store. `signed` is [`OwnLog::signed`].
fn start_catch_up(tasks: &mut Tasks, config: &NodeConfig, handles: &Handles, signed: Option<Vec<AuditHead>>) {
    let (Handles { service, control, member, keys, backups, .. }, stop) = (handles, tasks.stop_token());
    let parts = ReviewParts {
        service: Arc::clone(service),
        control: control.clone(),
        pending: Arc::clone(&keys.pending),
        backup_folder: backups.folder.clone(),
    };
    let (caught_up, review) = (Arc::clone(&handles.caught_up), Arc::clone(&member.review));
    let (missing, timeout) = (Arc::clone(&keys.missing), config.raft.election_timeout_max * CATCH_UP_ELECTIONS);
    tasks.spawn_finite("catching up", catch_up::run(caught_up, review, missing, parts, signed, timeout, stop));
}

/// Starts the tasks that write what belongs to no request: checkpoints, events and faults.
///
/// # Errors
/// Fails when the store does.
fn start_for_audit(
    tasks: &mut Tasks,
    config: &NodeConfig,
    handles: &Handles,
    store: &Arc<dyn Store>,
    own_log: OwnLog,
    events_compared: CancellationToken,
) -> anyhow::Result<()> {
    let (Handles { service, control, clock, audit, member, keys, .. }, stop) = (handles, tasks.stop_token());
    let parts = CheckpointParts {
        cluster_id: member.cluster_id.clone(),
        service: Arc::clone(service),
        control: control.clone(),
        clock: Arc::clone(clock),
        audit: Arc::clone(audit),
        registration: member.registration.clone(),
        pending: Arc::clone(&keys.pending),
        caught_up: Arc::clone(&handles.caught_up),
    };
    let (directory, recorded_to) = (audit::directory(&config.data_dir), RecordedTo::default());
    let checkpoints =
        Checkpoints::new(parts, directory, config.audit.checkpoint_interval, recorded_to.clone(), own_log);
    tasks.spawn("checkpoints", checkpoints.run(stop.clone()));
    let mirror = Arc::clone(&audit.mirror).record(config.region.clone(), control.clone(), stop.clone());
    tasks.spawn("audit mirror", from_floor(handles, &stop, mirror));
    tasks.spawn("volumes", Arc::clone(&audit.volumes).run(stop.clone()));
    let parts = EventParts {
        cluster_id: member.cluster_id.clone(),
        service: Arc::clone(service),
        control: control.clone(),
        clock: Arc::clone(clock),
        audit: Arc::clone(audit),
        pending: Arc::clone(&keys.pending),
        compared: events_compared,
    };
    tasks.spawn("audit events", Events::new(parts, Arc::clone(store), recorded_to)?.run(stop.clone()));
    let calls = Arc::clone(&handles.requests.call_log);
    let faults = Faults::new(config.region.clone(), control.clone(), Arc::clone(audit), calls);
    tasks.spawn("audit faults", faults.run(stop.clone()));
    let retention =
        audit::retention::run(Arc::clone(audit), control.clone(), config.audit.old_segments.clone(), stop.clone());
    tasks.spawn("audit retention", retention);
    tasks.spawn_finite("store trouble", Arc::clone(&handles.store_trouble).run(Arc::clone(audit), stop));
    Ok(())
}

/// Starts the comparison of this Region's clocks with those of the others.
fn start_clock_watch(
    tasks: &mut Tasks,
    config: &NodeConfig,
    handles: &Handles,
    store: &Arc<dyn Store>,
    clock: Arc<SystemClock>,
) {
    let (control, audit, day) = (handles.control.clone(), Arc::clone(&handles.audit), config.day_length.days(1));
    tasks.spawn("clock watch", clock_watch::run(control, audit, day, clock, Arc::clone(store), tasks.stop_token()));
}

/// Starts the tasks that keep callers' credentials current. A witness has no callers.
pub(super) fn start_for_identity(tasks: &mut Tasks, handles: &Handles) {
    let (identity, stop) = (&handles.identity, tasks.stop_token());
    tasks.spawn("identity lease", Arc::clone(&identity.lease).confirm(handles.control.clone(), stop.clone()));
    let secrets = identities::keep_secrets(Arc::clone(&handles.service), stop.clone());
    tasks.spawn("secrets of the directory", from_floor(handles, &stop, secrets));
    tasks.spawn("issuer keys", Arc::clone(&identity.issuers).run(stop));
}
