//! Tests of the stored formats and of the generated code.
#![expect(clippy::unwrap_used, reason = "a step that fails is the result of the test")]

mod backup_formats;
mod generated_code;
mod state_formats;
