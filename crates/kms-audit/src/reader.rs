//! The one reader of audit records. It takes any sources of a Region's log, and yields each record once and in order,
//! with the gaps between them.
//!
//! A source is one chain in one place: a running Region, a data directory, or a folder of a mirror or an archive. It
//! states its [`Extent`], and can be searched within a range of sequence numbers. [`History`] compares the sources'
//! hashes to find which of them have the same chain. Records that no source has are the gaps.

mod by_time;
mod chains;
mod check;
mod copies;
mod folders;
mod gaps;
mod plan;
mod reading;
mod reconciling;
mod source;

pub use by_time::{Listed, by_time};
pub use check::{Check, Days, FolderKey};
pub use copies::{CheckedCopy, Ending};
pub use folders::{Catalogue, Folder};
pub use gaps::{GapCause, RecordGap};
pub use reading::{Entry, Reading};
pub use source::{Extent, Holder, LostEnd, Pages, Removed, Source};

use crate::{Filter, LogName};
use chains::{Branch, Relations};
use std::io;

/// All that some sources have of one Region's logs: the present one, and former ones from before a lost disk or a snapshot.
#[derive(Debug)]
pub struct History {
    log: LogName,
    sources: Vec<Source>,
    relations: Relations,
    /// Oldest first.
    branches: Vec<Branch>,
}

impl History {
    /// Compares the sources of one log.
    ///
    /// # Errors
    /// When a source cannot be read.
    pub fn of(log: LogName, sources: Vec<Source>) -> io::Result<Self> {
        let relations = Relations::of(&sources)?;
        let branches = chains::branches(&sources, &relations);
        Ok(Self { log, sources, relations, branches })
    }

    /// Returns the log.
    #[must_use]
    pub const fn log(&self) -> &LogName {
        &self.log
    }

    /// Returns the gaps that the sources' extents show in the period of a filter. Reading can find further damage.
    #[must_use]
    pub fn gaps(&self, filter: &Filter) -> Vec<RecordGap> {
        self.steps(filter).into_iter().filter_map(plan::Step::into_gap).collect()
    }
}
