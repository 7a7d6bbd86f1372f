//! Repeats root's `node --check` as the user of the node's systemd unit. Root can read files that the service cannot.

use crate::exit::{Exit, Reported};
use crate::output;
use kms_node::config::Written;
use std::process::{Command, Stdio};

/// Checks as the unit's user if this process is root's. Returns whether that was the whole check: only root can compare
/// a credential with the store.
///
/// # Errors
/// Fails if that check has found a mistake.
pub(super) fn check(written: &Written) -> anyhow::Result<bool> {
    let is_root = rustix::process::geteuid().is_root();
    let Some((user, group)) = written.unit().and_then(|unit| unit.user()).filter(|_| is_root) else { return Ok(false) };
    // `Command::uid` would drop the user's other groups, by which it may reach an HSM.
    let mut command = Command::new("setpriv");
    command.args(["--reuid", user, "--regid", group, "--init-groups"]).arg(std::env::current_exe()?);
    command.args(["node", "--check", "--config"]).arg(std::path::absolute(written.name())?);
    let ended = command.stdin(Stdio::null()).output();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim_end().to_owned();
    match ended {
        Ok(ended) if ended.status.success() && written.names_credential() => Ok(false),
        Ok(ended) if ended.status.success() => {
            text(&ended.stderr).lines().for_each(output::note);
            output::line(text(&ended.stdout));
            Ok(true)
        }
        Ok(ended) if ended.status.code() == Some(Exit::Configuration as i32) => {
            output::note(format_args!(
                "meridian: checked as {user}, the user of the systemd unit\n{}",
                text(&ended.stderr)
            ));
            Err(Reported(Exit::Configuration).into())
        }
        ended => {
            let cause = ended.map_or_else(|error| format!("setpriv: {error}"), |ended| text(&ended.stderr));
            anyhow::bail!("the check as {user}, the user of the systemd unit, has failed: {cause}")
        }
    }
}
