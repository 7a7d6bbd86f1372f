//! Small files, for the node and for operators' tools: text as people save it, and writes that survive a crash.

pub mod files;
pub mod text_file;
