//! The log: on standard error, as JSON for machines or text for people.
//!
//! Logging never waits and never fails. Lines go to a bounded queue, and one thread writes them.

mod line;
mod queue;
mod repeats;

use crate::config::{LogConfig, LogFormat};
use kms_types::RegionName;
use line::Line;
use parking_lot::Mutex;
use queue::Queue;
use repeats::Repeats;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

/// Longest wait for the last lines at the end of the process. Their reader may have stopped.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two checks for summaries that are due.
const SUMMARY_CHECK: Duration = Duration::from_secs(5);

/// The log of this process. Dropping it waits briefly until the last lines are written.
#[derive(Debug)]
pub struct Log {
    sink: Sink,
    filter: LogFilter,
}

/// Changes what this process logs while it runs.
#[derive(Clone, Debug)]
pub struct LogFilter(reload::Handle<EnvFilter, Registry>);

impl LogFilter {
    /// Logs by another filter from now on.
    ///
    /// # Errors
    /// Fails when the filter is not valid.
    pub fn set(&self, filter: &str) -> anyhow::Result<()> {
        Ok(self.0.reload(EnvFilter::try_new(filter)?)?)
    }
}

impl Log {
    /// Starts the log of this process. Every line names `region`, and panics become lines too.
    ///
    /// # Errors
    /// Fails when the filter is not valid or a log was started before.
    pub fn start(config: &LogConfig, region: Option<RegionName>) -> anyhow::Result<Self> {
        let (filter, handle) = reload::Layer::new(EnvFilter::try_new(&config.filter)?);
        let sink = Sink { format: config.format, region, queue: Arc::default(), repeats: Arc::default() };
        tracing::subscriber::set_global_default(Registry::default().with(filter).with(sink.clone()))?;
        let writing = sink.clone();
        std::thread::Builder::new().name("log".into()).spawn(move || writing.write_for_ever())?;
        let of_panics = sink.clone();
        // The standard hook writes to standard error directly, and would block with it.
        std::panic::set_hook(Box::new(move |panic| of_panics.push(&Line::of_panic(panic))));
        Ok(Self { sink, filter: LogFilter(handle) })
    }

    /// Returns the handle that changes the filter.
    pub fn filter(&self) -> LogFilter {
        self.filter.clone()
    }

    /// Logs the error with which the process ends, regardless of the filter.
    pub fn fatal(&self, error: String) {
        self.sink.push(&Line::new(Level::ERROR, error).with("fatal", true));
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.sink.queue.flush(FLUSH_TIMEOUT);
    }
}

/// Formats events and queues them.
#[derive(Clone)]
struct Sink {
    format: LogFormat,
    region: Option<RegionName>,
    queue: Arc<Queue>,
    repeats: Arc<Mutex<Repeats>>,
}

impl Sink {
    fn push(&self, line: &Line) {
        self.queue.push(line.render(self.format, self.region.as_ref(), jiff::Timestamp::now()));
    }

    fn write_for_ever(&self) {
        let mut checked = Instant::now();
        loop {
            let dropped = self.queue.write_next(&mut std::io::stderr(), SUMMARY_CHECK);
            if dropped > 0 {
                let text = "log lines were dropped because standard error did not take them";
                self.push(&Line::new(Level::WARN, text.to_owned()).with("lines", dropped));
            }
            if checked.elapsed() >= SUMMARY_CHECK {
                checked = Instant::now();
                let due = self.repeats.lock().due(checked);
                due.iter().for_each(|line| self.push(line));
            }
        }
    }
}

impl<S: Subscriber> Layer<S> for Sink {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = Line::of_event(event);
        // An operator who turns on debug lines wants every line.
        if LevelFilter::current() >= LevelFilter::DEBUG {
            return self.push(&line);
        }
        let place = (event.metadata().file().unwrap_or_default(), event.metadata().line().unwrap_or_default());
        let admitted = self.repeats.lock().admit(place, line, Instant::now());
        admitted.iter().for_each(|line| self.push(line));
    }
}

impl fmt::Debug for Sink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The queued lines are left out.
        f.debug_struct("Sink").field("format", &self.format).finish_non_exhaustive()
    }
}
