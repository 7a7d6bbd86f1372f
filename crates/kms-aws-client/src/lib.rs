//! A client of the AWS API: its signer, its connections, and the credentials in AWS's files.
//!
//! Drills, `keys sync`, `dev`, `bench` and the agent share it. It reads no environment variable, and never prints.

pub mod endpoint;
pub mod process;
pub mod profiles;
pub mod signature;

mod own_credentials;
mod regions;
mod settings;

pub use own_credentials::OwnCredentials;
pub use regions::RegionApis;
pub use settings::{ApiSettings, Credentials};
