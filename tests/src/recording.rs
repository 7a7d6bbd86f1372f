//! Records the answers that the AWS SDK receives: operation, status and raw body, one JSON object per line, as the
//! Python clients do. The conformance tests (`tests/clients/conformance`) compare the recordings with AWS's API model.
//!
//! Nothing is recorded unless the environment variable `MERIDIAN_RECORDINGS` has a directory.

use aws_smithy_runtime_api::box_error::BoxError;
use aws_smithy_runtime_api::client::interceptors::Intercept;
use aws_smithy_runtime_api::client::interceptors::context::AfterDeserializationInterceptorContextRef;
use aws_smithy_runtime_api::client::orchestrator::Metadata;
use aws_smithy_runtime_api::client::runtime_components::RuntimeComponents;
use aws_smithy_types::config_bag::ConfigBag;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::{Mutex, OnceLock};

/// Records the answers of one client.
#[derive(Debug)]
pub struct Recorder;

impl Recorder {
    /// Returns a recorder, or `None` if recording is off.
    #[must_use]
    pub fn if_enabled() -> Option<Self> {
        recordings().map(|_| Self)
    }
}

impl Intercept for Recorder {
    fn name(&self) -> &'static str {
        "Recorder"
    }

    fn read_after_deserialization(
        &self,
        context: &AfterDeserializationInterceptorContextRef<'_>,
        _components: &RuntimeComponents,
        config: &mut ConfigBag,
    ) -> Result<(), BoxError> {
        let operation = config.load::<Metadata>().map(|metadata| metadata.name().to_owned());
        let body = context.response().body().bytes().unwrap_or_default();
        let line = serde_json::json!({
            "suite": "e2e",
            "operation": operation.ok_or("an operation without a name")?,
            "status": context.response().status().as_u16(),
            "body": std::str::from_utf8(body)?,
        });
        if let Some(file) = recordings() {
            // Each line is a single write, so that lines of different threads are not mixed.
            file.lock().expect("no writer panics").write_all(format!("{line}\n").as_bytes())?;
        }
        Ok(())
    }
}

/// Returns this process's file in the directory of recordings.
fn recordings() -> Option<&'static Mutex<File>> {
    static FILE: OnceLock<Option<Mutex<File>>> = OnceLock::new();
    let open = || {
        let directory = std::env::var_os("MERIDIAN_RECORDINGS")?;
        std::fs::create_dir_all(&directory).expect("the directory of recordings can be made");
        let file = Path::new(&directory).join(format!("rust-{}.jsonl", std::process::id()));
        Some(Mutex::new(File::create(file).expect("a recording can be made")))
    };
    FILE.get_or_init(open).as_ref()
}
