//! Derives the root key in a PKCS #11 token: HMAC-SHA-256 of a fixed text under a key that stays in the token.
//!
//! So no file belongs to the key, and a Region that has lost its disk needs only the token. Each use opens and closes a
//! session of its own, because uses are months apart.

use super::{RootKeyError, file_error};
use crate::config::TokenKey;
use crate::config::private_file::read_private_text;
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, ObjectClass};
use cryptoki::session::UserType;
use cryptoki::slot::Slot;
use cryptoki::types::AuthPin;
use kms_crypto::RootKey;
use kms_files::files;
use parking_lot::Mutex;
use rustix::process::geteuid;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;
use zeroize::Zeroizing;

/// The text that the token authenticates. Changing it changes every root key.
const LABEL: &[u8] = b"meridian/v1/root-key/pkcs11";
/// Longest wait for a token, which may be behind a network.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The refusals in this process, in case their file cannot be written. The lock also keeps uses apart, because the end
/// of one finalises the module for all.
static REFUSED: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Reads the PIN: the first line of its file.
pub(super) fn read_pin(key: &TokenKey) -> Result<AuthPin, RootKeyError> {
    let text = read_private_text(&key.pin_file).map_err(|problem| file_error(&key.pin_file, problem.message))?;
    let pin = text.lines().next().filter(|pin| !pin.is_empty());
    pin.map(AuthPin::from).ok_or_else(|| file_error(&key.pin_file, "has no PIN in its first line".to_owned()))
}

/// Asks the token for the root key.
pub(super) fn derive(key: &TokenKey) -> Result<RootKey, RootKeyError> {
    let mut refused = REFUSED.try_lock_for(TIMEOUT).ok_or_else(|| silent(key))?;
    let attempt = attempt_of(key)?;
    let recorded = std::fs::read_to_string(&key.refusals).unwrap_or_default();
    refused.extend(recorded.lines().filter(|line| *line == attempt).map(str::to_owned).take(1));
    refused.dedup();
    if refused.contains(&attempt) {
        return Err(wrong_pin(key));
    }
    drop(refused);
    in_thread(key, |key| log_in_once(key, attempt))
}

/// Returns what keeps the token from giving the root key. A wrong PIN does not hide a wrong module or label.
pub(super) fn mistakes(key: &TokenKey) -> Vec<RootKeyError> {
    let found = in_thread(key, |key| {
        let _alone = REFUSED.lock();
        with_token(key, |_, _| Ok(()))
    });
    match (found, read_pin(key)) {
        (Ok(()), Ok(_)) => derive(key).err().into_iter().collect(),
        (found, pin) => found.err().into_iter().chain(pin.err()).collect(),
    }
}

/// Runs calls of a module in a thread that may be abandoned, because they cannot be cancelled.
fn in_thread<T: Send + 'static>(
    key: &TokenKey,
    work: impl FnOnce(&TokenKey) -> Result<T, RootKeyError> + Send + 'static,
) -> Result<T, RootKeyError> {
    let (owned, (answer, answered)) = (key.clone(), std::sync::mpsc::sync_channel(1));
    let thread = std::thread::Builder::new().name("pkcs11".into());
    thread.spawn(move || drop(answer.send(work(&owned)))).map_err(|error| transient(key, error))?;
    answered.recv_timeout(TIMEOUT).map_err(|_elapsed| silent(key))?
}

/// Identifies a login by its token and the version of the PIN's file. A hash of a short PIN would reveal it.
fn attempt_of(key: &TokenKey) -> Result<String, RootKeyError> {
    let file = std::fs::metadata(&key.pin_file).map_err(|error| file_error(&key.pin_file, error.to_string()))?;
    Ok(format!("{:?} {} {}.{:09}", key.token, file.ino(), file.mtime(), file.mtime_nsec()))
}

/// Derives the root key, unless the token has refused this attempt before.
fn log_in_once(key: &TokenKey, attempt: String) -> Result<RootKey, RootKeyError> {
    let (pin, mut refused) = (read_pin(key)?, REFUSED.lock());
    if refused.contains(&attempt) {
        return Err(wrong_pin(key));
    }
    with_token(key, |module, slot| in_session(module, slot, key, &pin))?.ok_or_else(|| {
        refused.push(attempt);
        record(key, &refused);
        wrong_pin(key)
    })
}

/// Loads the module and finds the token. The caller holds the lock of [`REFUSED`].
fn with_token<T>(
    key: &TokenKey,
    work: impl FnOnce(&Pkcs11, Slot) -> Result<T, RootKeyError>,
) -> Result<T, RootKeyError> {
    let unloadable = |error| permanent(key, format!("its module {} cannot be loaded: {error}", key.module.display()));
    let module = Pkcs11::new(&key.module).map_err(unloadable)?;
    let started = module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK));
    started.map_err(|error| failed(key, "its module does not start", &error))?;
    let outcome = slot_of(&module, key).and_then(|slot| work(&module, slot));
    // The work is done or not, whatever the module says now.
    drop(module.finalize());
    outcome
}

fn slot_of(module: &Pkcs11, key: &TokenKey) -> Result<Slot, RootKeyError> {
    let slots = module.get_slots_with_token().map_err(|error| failed(key, "its module lists no tokens", &error))?;
    let tokens = slots.into_iter().filter_map(|slot| Some((slot, module.get_token_info(slot).ok()?)));
    let named: Vec<_> = tokens.filter(|(_, token)| token.label() == key.token).collect();
    match named.as_slice() {
        [] => Err(transient(key, format!("the module {} has no token with this label", key.module.display()))),
        [(_, token)] if token.user_pin_locked() => Err(permanent(key, "its PIN is locked")),
        [(_, token)] if token.user_pin_final_try() => {
            Err(permanent(key, "one more wrong PIN locks it; log in once with the vendor's tool"))
        }
        [(slot, _)] => Ok(*slot),
        _ => Err(permanent(key, "several tokens have this label")),
    }
}

/// Returns `None` if the token refuses the PIN.
fn in_session(module: &Pkcs11, slot: Slot, key: &TokenKey, pin: &AuthPin) -> Result<Option<RootKey>, RootKeyError> {
    let session = module.open_ro_session(slot).map_err(|error| failed(key, "it opens no session", &error))?;
    match session.login(UserType::User, Some(pin)) {
        Ok(()) => {}
        Err(Error::Pkcs11(RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange, _)) => return Ok(None),
        Err(error) => return Err(failed(key, "the login fails", &error)),
    }
    let wanted = [Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Label(key.key.clone().into_bytes())];
    let found = session.find_objects(&wanted).map_err(|error| failed(key, "it does not list its keys", &error))?;
    let [handle] = found.as_slice() else {
        return Err(permanent(
            key,
            format!("it has {} secret keys with the label {}, and one is needed", found.len(), key.key),
        ));
    };
    let unfit = |error| failed(key, &format!("the key {} does not sign with CKM_SHA256_HMAC", key.key), &error);
    let derived = Zeroizing::new(session.sign(&Mechanism::Sha256Hmac, *handle, LABEL).map_err(unfit)?);
    let wrong_length = |_invalid| permanent(key, format!("its HMAC has {} bytes instead of 32", derived.len()));
    RootKey::from_bytes(&derived).map(Some).map_err(wrong_length)
}

/// Records refusals for later starts: a container is restarted whatever its exit code.
fn record(key: &TokenKey, refused: &[String]) {
    // A data directory that root creates in `meridian node --check` would lock the node's user out.
    let is_for_other_user = geteuid().is_root() && std::fs::metadata(&key.pin_file).is_ok_and(|file| file.uid() != 0);
    if is_for_other_user && !key.refusals.parent().is_some_and(Path::exists) {
        return;
    }
    let directory = key.refusals.parent().map_or(Ok(()), files::create_private_directory);
    // Readable by all, because root may have run `meridian node --check` for the node's user.
    if let Err(error) = directory.and_then(|()| files::replace(&key.refusals, refused.join("\n").as_bytes(), 0o644)) {
        tracing::warn!(%error, "the refusal of the PIN cannot be recorded; the next start tries it again");
    }
}

fn wrong_pin(key: &TokenKey) -> RootKeyError {
    let file = key.pin_file.display();
    permanent(
        key,
        format!("it has refused the PIN in {file}; no further login is tried until that file is written again"),
    )
}

fn silent(key: &TokenKey) -> RootKeyError {
    transient(key, format!("has not answered within {} s", TIMEOUT.as_secs()))
}

/// Describes a failed call of the module.
fn failed(key: &TokenKey, what: &str, error: &Error) -> RootKeyError {
    let message = format!("{what}: {error}");
    if may_pass(error) { transient(key, message) } else { permanent(key, message) }
}

/// Returns whether an error can end without an operator: a fault of the device, its connection or its resources.
fn may_pass(error: &Error) -> bool {
    use RvError as E;
    let Error::Pkcs11(code, _) = error else { return false };
    let of_device = matches!(code, E::DeviceError | E::DeviceRemoved | E::TokenNotPresent | E::SlotIdInvalid);
    let of_resources = matches!(code, E::HostMemory | E::DeviceMemory | E::SessionCount | E::UserTooManyTypes);
    let of_session = matches!(code, E::SessionClosed | E::SessionHandleInvalid | E::SessionReadWriteSoExists)
        || matches!(code, E::UserAnotherAlreadyLoggedIn | E::FunctionCanceled | E::Cancel)
        || matches!(code, E::ObjectHandleInvalid | E::KeyHandleInvalid);
    // Modules of network HSMs report a lost connection with these.
    let is_unspecific = matches!(code, E::GeneralError | E::FunctionFailed | E::VendorDefined(_));
    of_device || of_resources || of_session || is_unspecific
}

fn permanent(key: &TokenKey, message: impl ToString) -> RootKeyError {
    RootKeyError::Token { token: key.token.clone(), message: message.to_string(), is_permanent: true }
}

fn transient(key: &TokenKey, message: impl ToString) -> RootKeyError {
    RootKeyError::Token { token: key.token.clone(), message: message.to_string(), is_permanent: false }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cryptoki::context::Function;

    #[test]
    fn a_login_that_needs_an_operator_is_not_repeated() {
        let passes = |code| may_pass(&Error::Pkcs11(code, Function::Login));
        assert_eq!([RvError::PinExpired, RvError::PinLocked, RvError::UserPinNotInitialized].map(passes), [false; 3]);
        assert_eq!([RvError::DeviceError, RvError::SessionCount, RvError::VendorDefined(7)].map(passes), [true; 3]);
    }
}
