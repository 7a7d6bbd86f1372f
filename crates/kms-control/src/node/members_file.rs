//! The present members in a file outside the data directory, so that a bootstrap node still knows them after the loss of
//! its disk. It then bootstraps no second cluster while the others are cut off.
//!
//! The file exists only while the members are not those of the configuration. Each line has a node number, a Region and
//! an address.

use super::Inner;
use crate::config::{ControlConfig, Member};
use kms_core::control::RegionRole;
use kms_types::RegionName;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

const HEADER: &str =
    "# Meridian keeps the members of this node's cluster here, so that it bootstraps no second cluster.\n";

/// Returns the members in the file; none if there is no file.
pub(super) fn read(config: &ControlConfig) -> Vec<Member> {
    let Some(path) = &config.members_file else { return Vec::new() };
    match fs::read(path) {
        Ok(bytes) => String::from_utf8_lossy(&bytes).lines().filter_map(parse).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            tracing::warn!(%error, file = %path.display(), "the members that this node last knew cannot be read");
            Vec::new()
        }
    }
}

fn parse(line: &str) -> Option<Member> {
    let mut words = line.split_whitespace();
    let (node_id, region) = (words.next()?.parse().ok()?, RegionName::parse(words.next()?).ok()?);
    Some(Member { node_id, region, address: words.next()?.to_owned(), role: RegionRole::Full })
}

/// Updates the file after each change of the members. A store in doubt may name earlier members, so it changes nothing.
pub(super) async fn keep(inner: Arc<Inner>) {
    let Some(path) = &inner.config.members_file else { return };
    let configured: BTreeSet<u64> = inner.config.members.iter().map(|member| member.node_id).collect();
    let (mut members, mut standing) = (inner.members.follow(), inner.joining.follow());
    let mut written = None;
    loop {
        let view = Arc::clone(&members.borrow_and_update());
        let line = |Member { node_id, region, address, .. }: &Member| format!("{node_id} {region} {address}\n");
        let lines: String = view.numbers().filter_map(|node_id| view.get(node_id)).map(line).collect();
        let text = (!view.numbers().eq(configured.iter().copied())).then_some(lines);
        if inner.joining.is_done() && written.as_ref() != Some(&text) {
            written = Some(text.clone());
            let file = path.clone();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write(&file, text.as_deref())).await {
                tracing::warn!(
                    %error,
                    file = %path.display(),
                    "the members cannot be recorded outside the data directory. Remove `bootstrap = true`, or this \
                     node may bootstrap a second cluster if it loses its disk while it is cut off from the others"
                );
            }
        }
        // These fail only when the node is gone.
        tokio::select! {
            changed = members.changed() => if changed.is_err() { return },
            changed = standing.changed() => if changed.is_err() { return },
        }
    }
}

/// Replaces the file durably, or removes it.
fn write(path: &Path, lines: Option<&str>) -> io::Result<()> {
    let Some(lines) = lines else { return if path.exists() { fs::remove_file(path) } else { Ok(()) } };
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all([HEADER, lines].concat().as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}
