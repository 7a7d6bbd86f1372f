//! Moves the primary Region of a key: `cargo run -p kms-client --example promote -- cluster.toml KEY REGION`.
#![expect(clippy::print_stdout, clippy::print_stderr, reason = "the program prints, the library does not")]

use kms_client::{Client, Cluster, promote};
use std::process::ExitCode;

async fn run(file: &str, key: &str, to: &str) -> kms_client::Result<()> {
    let client = Client::new(Cluster::from_file(file.as_ref())?)?.with_progress(|event| eprintln!("{event}"));
    let client = client.with_present_members().await;
    let plan = promote::plan(&client, key, &client.known(to)?).await?;
    println!("Plan: {key} from {} to {}.", plan.from_region, plan.to_region);
    let done = promote::apply(&client, &plan).await?;
    println!("Done in {} ms, at epoch {}.", done.result.duration_ms, done.result.epoch);
    Ok(())
}

#[tokio::main]
async fn main() -> ExitCode {
    let outcome = match std::env::args().collect::<Vec<_>>().as_slice() {
        [_, file, key, to] => run(file, key, to).await.map_err(|error| error.to_string()),
        _ => Err("usage: promote CLUSTER-FILE KEY REGION".to_owned()),
    };
    outcome.inspect_err(|message| eprintln!("{message}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
