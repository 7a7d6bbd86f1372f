//! A node whose audit log has closed days: it compresses them when it starts, all commands still read them, and they
//! can be archived.

use kms_audit::{
    AuditLog, DiskVolume, LogName, Priority, Receipt, ServiceEvent, ServiceRecord, Signature, Signer, SignerError,
    WriterOptions, WriterPorts, derived_id,
};
use kms_types::{ClusterId, RegionName, Timestamp};
use meridian_tests::installed::Installed;
use meridian_tests::{EU, cli, eventually};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// 2020-01-01T00:00:00Z: closed, whatever time the machine's clock has.
const FIRST_DAY: u64 = 1_577_836_800_000;
const DAY: u64 = 86_400_000;
const DAYS: u64 = 3;
const RECORDS_A_DAY: u64 = 500;

/// Signs nothing: these logs need no signature.
#[derive(Debug)]
struct NoKey;

impl Signer for NoKey {
    fn sign(&self, _: &[u8]) -> Result<Signature, SignerError> {
        Err(SignerError)
    }
}

/// Writes a log of three former days, before the first start of the Region.
pub(crate) fn write_former_days(directory: &Path) {
    let clock = Arc::new(AtomicU64::new(FIRST_DAY));
    let (now, ids) = (Arc::clone(&clock), AtomicU64::new(1));
    let draw = move || derived_id(&[&ids.fetch_add(1, Ordering::Relaxed).to_be_bytes()]);
    let ports = WriterPorts {
        volume: Arc::new(DiskVolume::new(directory.to_owned())),
        clock: Arc::new(move || Timestamp::from_millis(now.load(Ordering::Relaxed))),
        event_ids: Arc::new(draw),
        signer: Arc::new(NoKey),
    };
    let region = RegionName::parse(EU).unwrap();
    let log = LogName::new(ClusterId::parse("installed").unwrap(), region.clone());
    let options = WriterOptions { compress_closed_days: false, reserve_bytes: 0, ..WriterOptions::default() };
    let log = AuditLog::open(ports, log, &options).unwrap();
    for number in 0..DAYS * RECORDS_A_DAY {
        let time = FIRST_DAY + number / RECORDS_A_DAY * DAY + number;
        clock.store(time, Ordering::Relaxed);
        let (event_id, text) = (derived_id(&[b"fault", &number.to_be_bytes()]), format!("fault {number}"));
        let event = ServiceEvent::ReportFault { component: "Test", text: &text };
        let record = ServiceRecord { event_id, time: Timestamp::from_millis(time), event, control_log_index: None };
        log.submit(
            record.record(&region),
            Priority::Operator,
            Box::new(|recorded| assert_ne!(recorded.unwrap(), Receipt::Unrecorded)),
        );
    }
}

/// Returns the plain files of the closed days with their content.
fn plain_days(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let files = meridian_tests::search::files(directory).into_iter();
    let days = files.filter(|file| file.to_string_lossy().contains("-2020-01-0"));
    days.map(|file| (file.clone(), std::fs::read(file).unwrap())).collect()
}

fn compressed(file: &Path) -> PathBuf {
    PathBuf::from(format!("{}.zst", file.display()))
}

fn audit(arguments: &[&str]) -> (i32, Value) {
    let answer = cli::run(&[&["audit"], arguments, &["--output", "json"]].concat());
    (answer.code, answer.json())
}

#[tokio::test]
async fn closed_days_are_compressed_read_and_archived() {
    let mut cluster = Installed::make(&[EU], &[]);
    let directory = cluster.data_dir(EU).join("audit");
    std::fs::create_dir_all(&directory).unwrap();
    write_former_days(&directory);
    let days = plain_days(&directory);
    assert_eq!(days.len(), 3);
    cluster.start_all().await;
    let created = cluster.done(EU, "CreateKey", &json!({})).await;
    eventually("closed days are compressed", || async {
        days.iter().all(|(file, _)| !file.exists() && compressed(file).exists()).then_some(())
    })
    .await;
    for (file, content) in &days {
        let decoded = zstd::decode_all(std::fs::File::open(compressed(file)).unwrap()).unwrap();
        assert!(decoded == *content, "{}", file.display());
    }
    let named: Vec<PathBuf> = days.iter().map(|(file, _)| compressed(file)).collect();
    let alone = cli::run(&["audit", "verify", named[0].to_str().unwrap()]).done();
    assert!(alone.stdout.contains("no checkpoint covers these records"), "{alone:?}");
    let named = named.iter().map(|file| file.to_str().unwrap());
    let (code, of_files) = audit(&["verify"].into_iter().chain(named).collect::<Vec<_>>());
    // The log also records that it was opened.
    assert!(code == 0 && of_files[0]["records"].as_u64().unwrap() >= DAYS * RECORDS_A_DAY, "{of_files}");

    let data_dir = cluster.data_dir(EU);
    let data_dir = data_dir.to_str().unwrap();
    let verify = |more: &[&str]| audit(&[&["verify", "--data-dir", data_dir], more].concat());
    let search =
        ["search", "--operation", "ReportFault", "--from", "2020-01-03T00:00:00Z", "--to", "2020-01-04T00:00:00Z"];
    let count = |found: &Value| u64::try_from(found.as_array().unwrap().len()).unwrap();
    let (code, whole) = verify(&[]);
    assert_eq!((code, &whole[0]["first"]), (0, &json!(1)), "{whole}");
    assert!(whole[0]["records"].as_u64().unwrap() > DAYS * RECORDS_A_DAY);
    let (_, found) = audit(&[search.as_slice(), &["--data-dir", data_dir]].concat());
    assert_eq!(count(&found), RECORDS_A_DAY);
    assert_eq!(
        cluster.cli(&[&["audit"], search.as_slice(), &["--output", "json"]].concat()).await.done().json(),
        found
    );

    let archive = cluster.directory().join("archive");
    let to = archive.to_str().unwrap();
    let refused = cluster.cli(&["audit", "archive", "--to", to]).await;
    assert!(refused.code == 1 && refused.stderr.contains("No such file or directory"), "{refused:?}");
    std::fs::create_dir(&archive).unwrap();
    let moved = cluster.cli(&["audit", "archive", "--to", to, "--output", "json"]).await.done().json();
    assert_eq!(
        (&moved[0]["first_day"], &moved[0]["last_day"]),
        (&json!("2020-01-01"), &json!("2020-01-03")),
        "{moved}"
    );
    let last = moved[0]["last_sequence"].as_u64().unwrap();
    assert!(days.iter().all(|(file, _)| !compressed(file).exists()), "they are in the archive alone");

    // The note names the folder. Then the folder is moved, and --archive names it; then no option does.
    assert_eq!(verify(&[]).1[0]["first"], 1);
    let elsewhere = cluster.directory().join("elsewhere");
    std::fs::rename(&archive, &elsewhere).unwrap();
    let (code, with) = verify(&["--archive", elsewhere.to_str().unwrap()]);
    assert_eq!((code, &with[0]["first"], &with[0]["archived"]), (0, &json!(1), &json!([])), "{with}");
    let (code, without) = verify(&[]);
    assert_eq!((code, &without[0]["first"]), (0, &json!(last + 1)), "{without}");
    assert_eq!(without[0]["archived"][0]["last_sequence"], last);
    let remote = async |more: &[&str]| {
        cluster.cli(&[&["audit", "verify", "--output", "json"], more].concat()).await.done().json()[0].take()
    };
    assert_eq!(remote(&[]).await["archived"], without[0]["archived"]);
    assert_eq!(remote(&["--archive", elsewhere.to_str().unwrap()]).await["first"], 1);
    let reconciled = audit(&["reconcile", "--data-dir", data_dir]);
    assert_eq!(reconciled.0, 0, "{}", reconciled.1);

    assert!(cluster.stop(EU).success());
    cluster.start_again(EU).await;
    cluster.done(EU, "DescribeKey", &json!({ "KeyId": created["KeyMetadata"]["KeyId"] })).await;
    let note = directory.join(format!("audit-{EU}.archived"));
    std::fs::remove_file(note).unwrap();
    let (code, undeclared) = verify(&["--archive", elsewhere.to_str().unwrap()]);
    assert!(code == 1 && undeclared[0]["findings"].to_string().contains(&format!("is missing, up to record {last}")));
}
