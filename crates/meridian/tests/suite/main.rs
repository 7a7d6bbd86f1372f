//! Tests of the command line that need no cluster.
#![expect(clippy::unwrap_used, reason = "a step that fails is the result of the test")]

mod command_line;
mod commands_page;
