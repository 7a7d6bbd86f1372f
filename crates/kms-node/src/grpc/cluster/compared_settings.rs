//! The settings that `status` compares between Regions, with the keys that their files have put in force.

use crate::node::handles::Handles;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// Hexadecimal digits that are shown of a fingerprint.
const DIGITS: usize = 16;

/// Returns each setting with its value as text. A Region that has missed the withdrawal of a key or an authority differs.
pub(super) fn of(handles: &Handles) -> impl Iterator<Item = (String, String)> {
    let config = handles.process.config.lock().clone();
    let issuers = handles.identity.known.principals.token_issuers();

    // Fetched keys differ for a while whenever their provider rotates them.
    let from_files = config.oidc_issuers.iter().filter(|issuer| issuer.fetch.is_none());
    let issuer_keys = from_files.flat_map(|issuer| issuers.key_fingerprints(issuer.url.trim_start_matches("https://")));
    let authorities = handles.tls.revocations().authorities().into_iter().map(|der| Sha256::digest(der).to_vec());

    let mut settings = config.compared();
    settings.insert("sts.oidc_issuers.keys", listed(issuer_keys));
    settings.insert("tls.ca", listed(authorities));
    settings.into_iter().map(|(key, value)| (key.to_owned(), value))
}

fn listed(fingerprints: impl Iterator<Item = Vec<u8>>) -> String {
    let shown: BTreeSet<String> = fingerprints.map(|it| hex::encode(it).chars().take(DIGITS).collect()).collect();
    if shown.is_empty() { "none".to_owned() } else { Vec::from_iter(shown).join(" ") }
}
