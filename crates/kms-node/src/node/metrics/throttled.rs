//! The callers that this Region has throttled.

use super::exposition::{Exposition, Kind};
use crate::node::handles::Handles;

pub(super) fn observe(node: &Handles, series: &mut Exposition) {
    const NAME: &str = "meridian_throttled_requests_total";
    series.family(
        NAME,
        Kind::Counter,
        "Throttled requests by caller and cause, for the callers throttled most recently",
    );

    for throttled in node.requests.call_log.refusals().throttled(node.clock.running()) {
        let labels = [
            ("account", throttled.caller.account.as_str()),
            ("principal", &*throttled.caller.principal),
            ("cause", throttled.cause.name()),
        ];
        series.sample(NAME, &labels, throttled.requests);
    }
}
