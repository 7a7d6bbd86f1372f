//! Small files, for the node and for operators' tools: text as people save it, writes that survive a crash, and reads that
//! reach a share's server.

pub mod files;
pub mod text_file;
pub mod uncached;
