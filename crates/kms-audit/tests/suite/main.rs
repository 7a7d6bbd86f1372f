//! Tests of the whole audit log, on a simulated file system and on a real one.
#![expect(clippy::unwrap_used, clippy::panic, reason = "a step that fails is the result of the test")]

mod fixture;
mod full_at_sync;
mod gate;
mod journal;

mod archiving;
mod breaks;
mod closed_days;
mod crash;
mod damage;
mod disk;
mod excerpts;
mod frozen;
mod history;
mod key_requests;
mod layout;
mod mirror;
mod mutation;
mod queue;
mod reader;
mod reconciliation;
mod records;
mod retention;
mod searching;
mod segments;
mod summaries;
mod taken;
mod trouble;
