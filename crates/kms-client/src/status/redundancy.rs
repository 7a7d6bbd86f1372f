//! How many Regions the multi-Region keys can still lose.

use super::{StatusAnswer, group};
use crate::copies::{self, Copies, EnabledCopies};
use crate::text::list_of;
use crate::{Client, ClientError, Result};

/// The usable copies as one Region has counted them, or why they are unknown.
pub(super) struct Redundancy(pub(super) Result<Copies>);

impl Redundancy {
    /// Asks the Region that knows most.
    pub(super) async fn ask(client: &Client, answers: &[StatusAnswer]) -> Self {
        Self(count(client, answers).await)
    }

    /// Returns how many Regions may be lost; `None` if that is unknown or no key counts.
    pub(super) fn spare(&self) -> Option<u64> {
        Some(self.0.as_ref().ok()?.enabled.least?.saturating_sub(1))
    }

    pub(super) fn sentences(&self) -> Vec<String> {
        let counted = match &self.0 {
            Ok(counted) => counted,
            Err(cause) => return vec![format!("Cryptography: unknown ({cause}).")],
        };
        let mut sentences = Vec::new();
        if counted.without_copy_count > 0 {
            let keys = list_of(counted.without_copy_count, &counted.without_copy);
            sentences.push(format!(
                "Cryptography: no Region has a usable copy of some material of these multi-Region keys ({keys}). Import the \
                 material again, or restore a backup."
            ));
        }
        if counted.unknown_count > 0 {
            let keys = list_of(counted.unknown_count, &counted.unknown);
            let silent: Vec<String> = counted.silent.iter().map(|it| format!("{}: {}", it.region, it.cause)).collect();
            sentences.push(format!(
                "Cryptography: unknown for these multi-Region keys ({keys}). Only Regions that do not answer may have some \
                 of their material ({}).",
                silent.join("; ")
            ));
        }
        if sentences.is_empty() {
            let EnabledCopies { least, partly_disabled_count, disabled_count, .. } = counted.enabled;
            let has_disabled = partly_disabled_count > 0 || disabled_count > 0;
            sentences.push(if has_disabled { enabled_headline(least) } else { headline(counted.least_copies) });
        }
        sentences.extend(about_disabled_keys(&counted.enabled));
        sentences
    }
}

async fn count(client: &Client, answers: &[StatusAnswer]) -> Result<Copies> {
    let best = group::best_informed(answers).ok_or_else(|| ClientError::unavailable("no Region answers"))?;
    if best.doubt.is_some() && best.key_set_count == 0 {
        return Err(ClientError::unavailable("no Region that answers is up to date"));
    }
    copies::count(client, &client.known(&best.region)?).await
}

fn headline(least_copies: Option<u64>) -> String {
    match least_copies {
        None => "Cryptography: no multi-Region key is in use.".to_owned(),
        Some(0) => "Cryptography: no Region within reach has the material of at least one multi-Region key.".to_owned(),
        Some(1) => {
            "Cryptography: at least one multi-Region key has a usable copy in one reachable Region only, and stops \
             if that Region is lost."
                .to_owned()
        }
        Some(copies) => format!(
            "Cryptography: every multi-Region key is in at least {copies} reachable Regions, and survives the loss of {} \
             of them.",
            copies.saturating_sub(1)
        ),
    }
}

/// Returns the headline for a cluster with disabled keys.
fn enabled_headline(least: Option<u64>) -> String {
    match least {
        None => "Cryptography: no multi-Region key is enabled.".to_owned(),
        Some(0) => "Cryptography: at least one multi-Region key has no enabled copy in a reachable Region.".to_owned(),
        Some(1) => {
            "Cryptography: at least one multi-Region key has an enabled copy in one reachable Region only, and stops \
             if that Region is lost."
                .to_owned()
        }
        Some(copies) => format!(
            "Cryptography: every multi-Region key in use is enabled in at least {copies} reachable Regions, and survives \
             the loss of {} of them.",
            copies.saturating_sub(1)
        ),
    }
}

fn about_disabled_keys(enabled: &EnabledCopies) -> Vec<String> {
    let mut sentences = Vec::new();
    if enabled.partly_disabled_count > 0 {
        let keys = list_of(enabled.partly_disabled_count, &enabled.partly_disabled);
        sentences
            .push(format!("Cryptography: these multi-Region keys are disabled in some of their Regions ({keys})."));
    }
    if enabled.disabled_count > 0 {
        let keys = crate::text::counted(enabled.disabled_count, "multi-Region key");
        sentences.push(format!("Cryptography: the count leaves out {keys}, disabled in all Regions."));
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::SilentRegion;

    #[test]
    fn silence_is_unknown_and_not_a_fact_about_keys() {
        let unknown = Redundancy(Err(ClientError::unavailable("no Region answers")));
        assert_eq!(
            (unknown.sentences().join(""), unknown.spare()),
            ("Cryptography: unknown (no Region answers).".into(), None)
        );
        let silent = Redundancy(Ok(Copies {
            least_copies: Some(0),
            unknown_count: 1,
            unknown: vec!["mrk-1".to_owned()],
            silent: vec![SilentRegion { region: "eu-west-1".to_owned(), cause: "refused".to_owned() }],
            ..Default::default()
        }));
        let [sentence] = &silent.sentences()[..] else { panic!("one sentence") };
        assert!(sentence.contains("unknown for") && sentence.contains("(eu-west-1: refused)"), "{sentence}");
    }
}
