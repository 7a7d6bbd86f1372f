//! Small files, for the node and for operators' tools: text as people save it, writes that survive a crash, reads that
//! reach a share's server, and the list of mounts.

pub mod files;
pub mod mounts;
pub mod text_file;
pub mod uncached;
