//! The names of this crate's modules in the log. Filters and readers of the log know them as `meridian::…`.

use std::borrow::Cow;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

const SHOWN: &str = "meridian";
const CRATE: &str = env!("CARGO_CRATE_NAME");

/// Returns the target of an event as the log shows it.
pub(super) fn shown(target: &str) -> Cow<'_, str> {
    target.strip_prefix(CRATE).map_or(Cow::Borrowed(target), |module| format!("{SHOWN}{module}").into())
}

/// Parses a filter whose directives name targets as the log shows them.
pub(super) fn filter(directives: &str) -> Result<EnvFilter, ParseError> {
    let of_crate = directives.split(',').filter_map(|directive| directive.trim().strip_prefix(SHOWN));
    EnvFilter::try_new(of_crate.fold(directives.to_owned(), |all, rest| format!("{all},{CRATE}{rest}")))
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
}
