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
use std::os::unix::fs::MetadataExt as _;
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

/// Asks the token for the root key. A call of a module cannot be cancelled, so it runs in a thread that may be abandoned.
pub(super) fn derive(key: &TokenKey) -> Result<RootKey, RootKeyError> {
    let silent = || transient(key, format!("has not answered within {} s", TIMEOUT.as_secs()));
    let mut refused = REFUSED.try_lock_for(TIMEOUT).ok_or_else(silent)?;
    let attempt = attempt_of(key)?;
    let recorded = std::fs::read_to_string(&key.refusals).unwrap_or_default();
    refused.extend(recorded.lines().filter(|line| *line == attempt).map(str::to_owned).take(1));
    refused.dedup();
    if refused.contains(&attempt) {
        return Err(wrong_pin(key));
    }
    drop(refused);
    let (owned, (answer, answered)) = (key.clone(), std::sync::mpsc::sync_channel(1));
    let thread = std::thread::Builder::new().name("pkcs11".into());
    thread.spawn(move || drop(answer.send(with_module(&owned, attempt)))).map_err(|error| transient(key, error))?;
    answered.recv_timeout(TIMEOUT).map_err(|_elapsed| silent())?
}

/// Identifies a login by its token and the version of the PIN's file. A hash of a short PIN would reveal it.
fn attempt_of(key: &TokenKey) -> Result<String, RootKeyError> {
    let file = std::fs::metadata(&key.pin_file).map_err(|error| file_error(&key.pin_file, error.to_string()))?;
    Ok(format!("{:?} {} {}.{:09}", key.token, file.ino(), file.mtime(), file.mtime_nsec()))
}

fn with_module(key: &TokenKey, attempt: String) -> Result<RootKey, RootKeyError> {
    let (pin, mut refused) = (read_pin(key)?, REFUSED.lock());
    if refused.contains(&attempt) {
        return Err(wrong_pin(key));
    }
    let unloadable = |error| permanent(key, format!("its module {} cannot be loaded: {error}", key.module.display()));
    let module = Pkcs11::new(&key.module).map_err(unloadable)?;
    let started = module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK));
    started.map_err(|error| transient(key, format!("its module does not start: {error}")))?;
    let derived = slot_of(&module, key).and_then(|slot| in_session(&module, slot, key, &pin));
    // The key is derived or not, whatever the module says now.
    drop(module.finalize());
    derived?.ok_or_else(|| {
        refused.push(attempt);
        record(key, &refused);
        wrong_pin(key)
    })
}

fn slot_of(module: &Pkcs11, key: &TokenKey) -> Result<Slot, RootKeyError> {
    let slots = module.get_slots_with_token().map_err(|error| transient(key, error))?;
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
    let session = module.open_ro_session(slot).map_err(|error| transient(key, error))?;
    match session.login(UserType::User, Some(pin)) {
        Ok(()) => {}
        Err(Error::Pkcs11(RvError::PinIncorrect | RvError::PinInvalid | RvError::PinLenRange, _)) => return Ok(None),
        Err(error) => return Err(transient(key, error)),
    }
    let wanted = [Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Label(key.key.clone().into_bytes())];
    let found = session.find_objects(&wanted).map_err(|error| transient(key, error))?;
    let [handle] = found.as_slice() else {
        return Err(permanent(
            key,
            format!("it has {} secret keys with the label {}, and one is needed", found.len(), key.key),
        ));
    };
    let unfit = |error| transient(key, format!("the key {} does not sign with CKM_SHA256_HMAC: {error}", key.key));
    let derived = Zeroizing::new(session.sign(&Mechanism::Sha256Hmac, *handle, LABEL).map_err(unfit)?);
    Ok(Some(RootKey::from_bytes(&derived)?))
}

/// Records refusals for later starts: a container is restarted whatever its exit code.
fn record(key: &TokenKey, refused: &[String]) {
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

fn permanent(key: &TokenKey, message: impl ToString) -> RootKeyError {
    RootKeyError::Token { token: key.token.clone(), message: message.to_string(), is_permanent: true }
}

fn transient(key: &TokenKey, message: impl ToString) -> RootKeyError {
    RootKeyError::Token { token: key.token.clone(), message: message.to_string(), is_permanent: false }
}
