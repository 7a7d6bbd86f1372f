//! The names of this crate's modules in the log. Filters and readers of the log know them as `meridian::…`.
//!
//! Operators have these names in node.toml and in their searches, so a module keeps its name when it moves.

use std::borrow::Cow;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

const SHOWN: &str = "meridian";
const CRATE: &str = env!("CARGO_CRATE_NAME");
/// Starts of paths in this crate, each with the start that the log shows. The first match counts.
const MOVED: [(&str, &str); 12] = [
    ("::listen::connections", "::listen::places"),
    ("::node::membership::registrar", "::node::region_line"),
    ("::node::membership::write_fence", "::node::closure"),
    ("::node::backups::reporter", "::node::backup_folder::reporter"),
    ("::node::backups::", "::node::"),
    ("::node::identity::", "::node::"),
    ("::node::key_hierarchy::", "::node::"),
    ("::node::keys::", "::node::"),
    ("::node::membership::", "::node::"),
    ("::node::peers::", "::node::"),
    ("::node::process::", "::node::"),
    ("::node::storage::", "::node::"),
];

/// Returns the target of an event as the log shows it.
pub(super) fn shown(target: &str) -> Cow<'_, str> {
    let Some(module) = target.strip_prefix(CRATE) else { return target.into() };
    let moved = MOVED.iter().find_map(|(path, start)| Some((*start, module.strip_prefix(path)?)));
    let (start, rest) = moved.unwrap_or(("", module));
    format!("{SHOWN}{start}{rest}").into()
}

/// Parses a filter whose directives name targets as the log shows them.
pub(super) fn filter(directives: &str) -> Result<EnvFilter, ParseError> {
    let mut all = directives.to_owned();
    for module in directives.split(',').filter_map(|directive| directive.trim().strip_prefix(SHOWN)) {
        let moved = MOVED.iter().filter_map(|(path, start)| Some((*path, module.strip_prefix(start)?)));
        all.extend(moved.chain([("", module)]).map(|(path, rest)| format!(",{CRATE}{path}{rest}")));
    }
    EnvFilter::try_new(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt as _;

    #[test]
    fn a_filter_selects_a_module_by_the_name_that_the_log_shows() {
        let own = shown(module_path!());
        assert_eq!(own, "meridian::logging::targets::tests");
        assert_eq!(shown("kms_control::node"), "kms_control::node");
        let logs_debug = |directives: &str| {
            let subscriber = tracing_subscriber::Registry::default().with(filter(directives).unwrap());
            tracing::subscriber::with_default(subscriber, || tracing::enabled!(Level::DEBUG))
        };
        assert!(logs_debug("info,meridian=debug") && logs_debug(&format!("{own}=debug,warn")));
        assert!(!logs_debug("debug,meridian=info") && !logs_debug("info,meridian::grpc=debug"));
    }

    #[test]
    fn a_module_that_has_moved_keeps_its_name() {
        const RECONCILER: &str = "kms_node::node::keys::reconciler";
        const REGISTRAR: &str = "kms_node::node::membership::registrar";
        assert_eq!(shown(RECONCILER), "meridian::node::reconciler");
        assert_eq!(shown(REGISTRAR), "meridian::node::region_line");
        let selected = |directives: &str| {
            let subscriber = tracing_subscriber::Registry::default().with(filter(directives).unwrap());
            tracing::subscriber::with_default(subscriber, || {
                [
                    tracing::enabled!(target: RECONCILER, Level::DEBUG),
                    tracing::enabled!(target: REGISTRAR, Level::DEBUG),
                ]
            })
        };
        assert_eq!(selected("info,meridian::node::reconciler=debug"), [true, false]);
        assert_eq!(selected("meridian::node=debug,meridian::node::region_line=info"), [true, false]);
        assert_eq!(selected("info,meridian::node::region_line=debug"), [false, true]);
    }
}
