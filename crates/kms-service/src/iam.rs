//! Users, roles and managed policies as IAM presents them, for callers of the IAM API and for operators.
//!
//! A change is authorised and planned on one state of the directory. The control log refuses it if the directory has
//! changed since, and it is then authorised and planned again (`docs/adr/0030-iam-api.md`). Operators' changes have the
//! same plan, and most of them a command that depends on no state (`command.rs`).

mod change;
mod command;
mod entity;
mod permission;
mod plan;
mod tags;

pub use change::{Change, NewEntity};
pub use entity::{AccountDirectory, Entity, EntityKind, EntityName, PolicyUsage};

use crate::identity_admin::refused;
use crate::{Action, AuditDetails, Caller, Identity, IdentityError, Service};
use futures::lock::Mutex;
use kms_core::control::Refusal;
use kms_core::control::identity::{AccessKeyEntry, DirectoryEdit, IdentityBody, IdentityChange};
use kms_crypto::SecretAccessKey;
use kms_types::{AccessKeyId, AccountId};
use plan::Planner;
use std::sync::Arc;
use std::time::Duration;

/// Most attempts of a change while changes of other Regions come first.
const ATTEMPTS_MAX: usize = 10;
/// Most changes that wait for the lock in one Region. Terraform makes 10 calls at a time by default.
const WAITING_MAX: usize = 64;
/// Longest wait of an attempt until this Region has applied everything that is committed.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(5);

/// Makes the changes of one Region one after another, because concurrent ones would refuse each other. Each waiting
/// change holds a reference, and the deadline of its request ends its wait.
#[derive(Debug, Default)]
pub(crate) struct IamLock(Arc<Mutex<()>>);

/// Authenticates the request of a call again, by the present directory.
pub type Reauthenticate<'a> = &'a (dyn Fn() -> Option<Arc<Identity>> + Sync);

/// A call of the IAM API. It concerns the caller's own account.
#[derive(Clone, Copy, Debug)]
pub struct IamCall<'a> {
    /// The caller.
    pub caller: &'a Caller,
    /// The action that the caller needs.
    pub action: Action,
}

/// What a call of the IAM API concerns.
#[derive(Clone, Debug)]
pub enum IamTarget {
    /// The account as a whole.
    Account,
    /// The entities of a kind below a path, as in ARNs: `user/shop/`.
    Path(String),
    /// One entity.
    Entity(EntityName),
    /// The user of an access key.
    AccessKey(AccessKeyId),
}

/// Decides whether a change is allowed in a state of the directory.
type Permit<'a> = &'a (dyn Fn(AccountDirectory<'_>, &Change) -> Result<(), IdentityError> + Sync);

/// One attempt of a change.
struct Attempt {
    /// The entity before the change.
    before: Option<Entity>,
    edit: DirectoryEdit,
    /// The secret of a new access key.
    secret: Option<SecretAccessKey>,
}

/// The result of a change.
#[derive(Debug, Default)]
pub struct Changed {
    /// The user, role or managed policy after the change, if the change has stored one.
    pub entity: Option<Entity>,
    /// The access key that the change has created. Its secret is only here and cannot be read later.
    pub access_key: Option<(Arc<AccessKeyEntry>, SecretAccessKey)>,
}

impl Service {
    /// Reads the directory of an account without authorisation: for operators, and for the answer to a change. `read`
    /// holds the lock of the published state.
    pub fn read_account<T>(&self, account: AccountId, read: impl FnOnce(AccountDirectory<'_>) -> T) -> T {
        self.published().read(|_, control| read(AccountDirectory { service: self, account, control }))
    }

    /// Authorises a call that reads, and gives `read` the named entity. Needs no other Region.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub fn read_iam<T>(
        &self,
        call: IamCall<'_>,
        target: &IamTarget,
        read: impl FnOnce(AccountDirectory<'_>, Option<Entity>) -> T,
    ) -> Result<T, IdentityError> {
        self.read_account(call.caller.account(), |directory| {
            let name = match target {
                IamTarget::Entity(name) => name.clone(),
                IamTarget::AccessKey(id) => {
                    let Some(user) = directory.user_of_access_key(id) else {
                        directory.authorise_list(call, None)?;
                        // The API model has no `NoSuchEntity` for this operation.
                        return Err(IdentityError::Denied(format!(
                            "the access key {id} belongs to no user of this account"
                        )));
                    };
                    user
                }
                IamTarget::Account => return directory.authorise_list(call, None).map(|()| read(directory, None)),
                IamTarget::Path(path) => {
                    return directory.authorise_list(call, Some(path)).map(|()| read(directory, None));
                }
            };
            let of_file = || directory.user_of_file(&name).filter(|_| call.action == Action::GetUser);
            let found = directory.find(&name).or_else(of_file);
            directory.authorise(call, &name, found.as_ref(), None)?;
            let found = found.ok_or_else(|| directory.not_found(&name))?;
            Ok(read(directory, Some(found)))
        })
    }

    /// Authorises and makes a change. It is effective in this Region when the call returns.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn change_iam(
        &self,
        call: IamCall<'_>,
        reauthenticate: Reauthenticate<'_>,
        name: &EntityName,
        change: Change,
    ) -> Result<Changed, IdentityError> {
        let IamCall { caller, action } = call;
        let authorise = |caller: &Caller, directory: AccountDirectory<'_>, change: &Change| {
            directory.authorise(IamCall { caller, action }, name, directory.find(name).as_ref(), Some(change))
        };
        // A caller without permission takes no lock, and causes no work in other Regions.
        self.read_account(caller.account(), |directory| authorise(caller, directory, &change))?;
        let permit = |directory: AccountDirectory<'_>, change: &Change| {
            let identity = reauthenticate().filter(|identity| identity.access_key_id == caller.identity.access_key_id);
            let identity = identity.ok_or_else(|| {
                IdentityError::Denied(format!("The credentials of {} are no longer valid.", caller.arn()))
            })?;
            authorise(&Caller { identity, ..caller.clone() }, directory, change)
        };
        self.change_if(caller.account(), name, change, &caller.details, &permit).await
    }

    /// Makes a change for an operator, whether or not the IAM API is switched on.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn change_entity(
        &self,
        account: AccountId,
        name: &EntityName,
        change: Change,
    ) -> Result<Changed, IdentityError> {
        self.change_if(account, name, change, &AuditDetails::default(), &|_, _| Ok(())).await
    }

    /// Switches the IAM API on or off in all Regions.
    ///
    /// # Errors
    /// [`IdentityError`].
    pub async fn switch_iam_api(&self, enabled: bool) -> Result<(), IdentityError> {
        // It depends on no state, and a stream of changes must not keep an operator from switching the API off.
        let body = IdentityBody::Edit { seen: u64::MAX, edit: DirectoryEdit::Put(IdentityChange::PutIamApi(enabled)) };
        let outcome = self.propose_identity_for(&AuditDetails::default(), body).await?;
        outcome.map_err(|refusal| refused("IAM API", &refusal))
    }

    async fn change_if(
        &self,
        account: AccountId,
        name: &EntityName,
        change: Change,
        details: &AuditDetails,
        permit: Permit<'_>,
    ) -> Result<Changed, IdentityError> {
        let change = self.checked_change(name.kind, change)?;
        let lock = Arc::clone(&self.iam_lock().0);
        if Arc::strong_count(&lock) > WAITING_MAX {
            return Err(IdentityError::Busy);
        }
        let _guard = lock.lock().await;
        for _ in 0..ATTEMPTS_MAX {
            // After the barrier, authentication too has every change up to `seen`.
            let seen = self.published().read(|_, control| control.journal_end());
            self.catch_up_with_directory().await?;
            let attempt = self.attempt(account, name, &change, permit)?;
            if self.commit(name, details, IdentityBody::Edit { seen, edit: attempt.edit.clone() }).await? {
                return Ok(self.finish_change(attempt).await);
            }
        }
        Err(IdentityError::Busy)
    }

    /// Makes an operator's change with a command of `command.rs`, without waiting for the lock.
    pub(crate) async fn change_at_once(
        &self,
        account: AccountId,
        name: &EntityName,
        change: Change,
    ) -> Result<Changed, IdentityError> {
        let change = self.checked_change(name.kind, change)?;
        let attempt = || self.attempt(account, name, &change, &|_, _| Ok(()));
        for _ in 0..ATTEMPTS_MAX {
            // The control log checks the command again, so only a refusal needs the newest state.
            let attempt = match attempt() {
                Ok(attempt) => attempt,
                Err(_outdated) => self.catch_up_with_directory().await.and_then(|()| attempt())?,
            };
            let body = command::of(&change, attempt.before.as_ref(), &attempt.edit).ok_or(IdentityError::Internal)?;
            // The operator's request has its own audit record.
            if self.commit(name, &AuditDetails::default(), body).await? {
                return Ok(self.finish_change(attempt).await);
            }
        }
        Err(IdentityError::Busy)
    }

    async fn catch_up_with_directory(&self) -> Result<(), IdentityError> {
        self.control().read_barrier(CATCH_UP_DEADLINE).await.map(drop).map_err(|_unreachable| IdentityError::NoMajority)
    }

    /// Draws the random values of a change, and authorises and plans it on one state of the directory.
    fn attempt(
        &self,
        account: AccountId,
        name: &EntityName,
        change: &Change,
        permit: Permit<'_>,
    ) -> Result<Attempt, IdentityError> {
        let drawn = if let Change::CreateAccessKey(kind) = change { Some(self.draw_access_key(*kind)?) } else { None };
        let (new_key, secret) = drawn.map(|(id, boxes, secret)| ((id, boxes), secret)).unzip();
        let random = self.draw_id("", 17)?;
        self.read_account(account, |directory| {
            permit(directory, change)?;
            let edit = Planner { directory, now: self.now(), random, new_key }.plan(name, change)?;
            Ok(Attempt { before: directory.find(name), edit, secret })
        })
    }

    /// Proposes a command. Returns `false` if the change must be planned again.
    async fn commit(
        &self,
        name: &EntityName,
        details: &AuditDetails,
        body: IdentityBody,
    ) -> Result<bool, IdentityError> {
        match self.propose_identity_for(details, body).await? {
            Ok(()) => Ok(true),
            Err(Refusal::DirectoryChanged | Refusal::BoxesMismatch | Refusal::AccessKeyExists) => Ok(false),
            Err(refusal) => Err(refused(&name.to_string(), &refusal)),
        }
    }

    async fn finish_change(&self, Attempt { edit, secret, .. }: Attempt) -> Changed {
        let DirectoryEdit::Put(row) = edit else { return Changed::default() };
        let entity = match row {
            IdentityChange::PutPrincipal(user) => Entity::User(user),
            IdentityChange::PutPolicy(policy) => Entity::Policy(policy),
            IdentityChange::PutProfile(profile) => Entity::Profile(profile),
            IdentityChange::PutRole(role) => {
                // The first role needs a session token key. After a failure the background work creates it.
                if let Err(error) = self.renew_session_key().await {
                    tracing::debug!(%error, "the session token key of a role could not be created yet");
                }
                Entity::Role(role)
            }
            IdentityChange::PutAccessKey(key) => {
                // The stored key can have the time of its command in place of that of the plan.
                let stored = self.published().read(|_, control| control.identities().access_key(&key.id).cloned());
                return Changed { entity: None, access_key: Some(stored.unwrap_or(key)).zip(secret) };
            }
            _ => return Changed::default(),
        };
        Changed { entity: Some(entity), access_key: None }
    }
}
