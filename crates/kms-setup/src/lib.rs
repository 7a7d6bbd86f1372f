//! Assembles the directories that an operator copies to machines: for the nodes of a new cluster, for a node that joins a
//! running one, and for other operators.
//!
//! [`init`] and [`new_node`] are the two entry points. This crate prints nothing. An error that needs a particular exit
//! code is a [`ClientError`].

pub mod api_names;
pub mod backup_keys;
pub mod certificate_names;
pub mod init;
pub mod new_node;
pub mod node_directory;
pub mod operator;
mod standby;
pub mod systemd;

use kms_client::{ClientError, ErrorKind};

/// Receives a message for the operator.
pub type Note = fn(String);

fn usage_error(message: String) -> ClientError {
    ClientError::new(ErrorKind::InvalidArgument, message)
}

fn configuration_error(message: String) -> ClientError {
    ClientError::new(ErrorKind::Configuration, message)
}
