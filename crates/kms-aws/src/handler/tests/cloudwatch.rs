//! CloudWatch in its three protocols: which requests it gets, what is refused, and the form of the responses.

use super::region::{MemoryAudit, audited_api};
use super::*;
use crate::CloudWatchOperation;
use crate::sigv4::tests::NOW;
use ciborium::Value as Cbor;
use kms_figures::{Batch, Figures, Operation as Counted};
use kms_types::{AccountId, KeyId, Timestamp};

const KEY: &str = "1234abcd-12ab-34cd-56ef-1234567890ab";
/// The minute before [`NOW`].
const MINUTE: u64 = NOW / 60_000 * 60 - 60;

/// Creates a Region that has counted two Encrypt and one Decrypt in [`MINUTE`].
fn counted() -> (Api, Arc<MemoryAudit>) {
    let audit = Arc::new(MemoryAudit::default());
    let (account, key) = (AccountId::parse("111122223333").unwrap(), KeyId::parse(KEY).unwrap());
    let mut batch = Batch::default();
    for operation in [Counted::Encrypt, Counted::Decrypt, Counted::Encrypt] {
        batch.count(Timestamp::from_millis(MINUTE * 1000 + 5), account, key, operation, 1);
    }
    let mut figures = Figures::default();
    figures.add(batch);
    *audit.figures.lock().unwrap() = figures;
    (audited_api(Arc::clone(&audit)), audit)
}

fn arn() -> String {
    format!("arn:aws:kms:us-east-1:111122223333:key/{KEY}")
}

fn json_draft(operation: &str, body: &Value) -> Draft {
    let target = format!("GraniteServiceVersion20100801.{operation}");
    Draft { service: "monitoring", ..Draft::new(&target, body.to_string().as_bytes()) }
}

fn form_draft(body: &str) -> Draft {
    Draft { service: "monitoring", ..Draft::form(body) }
}

fn cbor_draft(path: &'static str, body: &Cbor) -> Draft {
    let mut bytes = Vec::new();
    ciborium::into_writer(body, &mut bytes).unwrap();
    let mut draft = Draft { service: "monitoring", path, ..Draft::new("", &bytes) };
    draft.headers.retain(|(name, _)| name != "x-amz-target");
    draft.signed.retain(|name| *name != "x-amz-target");
    draft.set("smithy-protocol", "rpc-v2-cbor");
    draft
}

async fn ask(api: &Api, operation: &str, body: Value) -> Answer {
    send(api, json_draft(operation, &body).sign()).await
}

fn statistics() -> Value {
    json!({
        "Namespace": "AWS/KMS", "MetricName": "SuccessfulRequest", "Period": 60, "Statistics": ["Sum", "Average"],
        "Dimensions": [{"Name": "Operation", "Value": "Encrypt"}, {"Name": "KeyArn", "Value": arn()}],
        "StartTime": MINUTE - 600, "EndTime": MINUTE + 60,
    })
}

fn with(mut body: Value, member: &str, value: Value) -> Value {
    body[member] = value;
    body
}

#[tokio::test]
async fn statistics_are_the_same_in_each_protocol() {
    let (api, audit) = counted();
    let answer = ask(&api, "GetMetricStatistics", statistics()).await;
    let datapoint = json!({"Timestamp": MINUTE, "Sum": 2.0, "Average": 1.0, "Unit": "Count"});
    assert_eq!(answer.json(), json!({"Label": "SuccessfulRequest", "Datapoints": [datapoint]}));
    assert_eq!(answer.headers["content-type"], "application/x-amz-json-1.0");
    assert_eq!(answer.outcome.operation, Some(ApiOperation::CloudWatch(CloudWatchOperation::GetMetricStatistics)));
    let line = audit.lines.lock().unwrap()[0].clone();
    for part in ["monitoring.amazonaws.com", "GetMetricStatistics", "SuccessfulRequest"] {
        assert!(line.contains(part), "{part}: {line}");
    }

    let time = |seconds| Cbor::Tag(1, Box::new(Cbor::Float(seconds)));
    let text = |text: &str| Cbor::Text(text.to_owned());
    let dimension = |name, value| Cbor::Map(vec![(text("Name"), text(name)), (text("Value"), text(value))]);
    let dimensions = vec![dimension("Operation", "Encrypt"), dimension("KeyArn", &arn())];
    let body = Cbor::Map(vec![
        (text("Namespace"), text("AWS/KMS")),
        (text("MetricName"), text("SuccessfulRequest")),
        (text("Dimensions"), Cbor::Array(dimensions)),
        (text("StartTime"), time(1_440_937_500.0)),
        (text("EndTime"), time(1_440_938_160.5)),
        (text("Period"), Cbor::Integer(60.into())),
        (text("Statistics"), Cbor::Array(vec![text("Sum")])),
    ]);
    let path = "/service/GraniteServiceVersion20100801/operation/GetMetricStatistics";
    let answer = send(&api, cbor_draft(path, &body).sign()).await;
    assert_eq!((answer.status, &answer.headers["smithy-protocol"]), (200, &HeaderValue::from_static("rpc-v2-cbor")));
    let datapoint = vec![
        (text("Timestamp"), Cbor::Tag(1, Box::new(Cbor::Float(MINUTE as f64)))),
        (text("Sum"), Cbor::Float(2.0)),
        (text("Unit"), text("Count")),
    ];
    let expected =
        vec![(text("Label"), text("SuccessfulRequest")), (text("Datapoints"), Cbor::Array(vec![Cbor::Map(datapoint)]))];
    assert_eq!(ciborium::from_reader::<Cbor, _>(&*answer.body).unwrap(), Cbor::Map(expected));

    let form = format!(
        "Action=GetMetricStatistics&Version=2010-08-01&Namespace=AWS%2FKMS&MetricName=SuccessfulRequest&Period=60\
         &Dimensions.member.1.Name=KeyArn&Dimensions.member.1.Value={}&Dimensions.member.2.Name=Operation\
         &Dimensions.member.2.Value=Encrypt&ExtendedStatistics.member.1=p99.9\
         &StartTime=2015-08-30T12%3A25%3A00Z&EndTime=2015-08-30T12%3A36%3A00",
        arn()
    );
    let answer = send(&api, form_draft(&form).sign()).await;
    let body = str::from_utf8(&answer.body).unwrap();
    let expected = "<GetMetricStatisticsResponse xmlns=\"http://monitoring.amazonaws.com/doc/2010-08-01/\">\
                    <GetMetricStatisticsResult><Label>SuccessfulRequest</Label><Datapoints><member>\
                    <Timestamp>2015-08-30T12:35:00Z</Timestamp><Unit>Count</Unit><ExtendedStatistics><entry>\
                    <key>p99.9</key><value>1.0</value></entry></ExtendedStatistics></member></Datapoints>\
                    </GetMetricStatisticsResult>";
    assert!(body.starts_with(expected), "{body}");
}

#[tokio::test]
async fn errors_have_a_code_for_each_protocol() {
    let (api, _) = counted();
    let unknown = ask(&api, "PutMetricAlarm", json!({})).await;
    assert_eq!((unknown.status, &unknown.json()["__type"]), (400, &json!("UnknownOperationException")));
    assert_eq!(unknown.headers["x-amzn-query-error"], "InvalidAction;Sender");
    let answer = send(&api, form_draft("Action=PutMetricAlarm&Version=2010-08-01").sign()).await;
    let body = str::from_utf8(&answer.body).unwrap();
    assert!(body.contains("<Code>InvalidAction</Code>"), "{body}");
    let path = "/service/GraniteServiceVersion20100801/operation/ListDashboards";
    let answer = send(&api, cbor_draft(path, &Cbor::Map(Vec::new())).sign()).await;
    let body = String::from_utf8_lossy(&answer.body);
    assert!(body.contains("com.amazonaws.cloudwatch#UnknownOperationException"), "{body}");

    let far = json!(MINUTE - 90_000);
    for (body, code) in [
        (with(statistics(), "Period", json!(59)), "InvalidParameterValue"),
        (with(statistics(), "Period", json!(0)), "InvalidParameterValue"),
        (with(statistics(), "Period", json!(1.5)), "MalformedQueryString"),
        (with(statistics(), "Period", json!(null)), "MissingParameter"),
        (with(statistics(), "EndTime", json!(MINUTE - 600)), "InvalidParameterValue"),
        (with(statistics(), "EndTime", json!(1)), "InvalidParameterValue"),
        (with(statistics(), "Statistics", json!([])), "InvalidParameterCombination"),
        (with(statistics(), "ExtendedStatistics", json!(["p50"])), "InvalidParameterCombination"),
        (with(statistics(), "Statistics", json!(["p50"])), "InvalidParameterValue"),
        (with(statistics(), "StartTime", far), "InvalidParameterCombination"),
        (json!([]), "MalformedQueryString"),
    ] {
        let answer = ask(&api, "GetMetricStatistics", body.clone()).await;
        assert_eq!((answer.status, answer.outcome.code), (400, Some(code)), "{body}");
        assert_eq!(answer.headers["x-amzn-query-error"].to_str().unwrap(), format!("{code};Sender"));
    }
    let answer = send(&api, Draft { service: "kms", ..json_draft("ListMetrics", &json!({})) }.sign()).await;
    assert_eq!(answer.outcome.code, Some("SignatureDoesNotMatch"));
}

#[tokio::test]
async fn an_unknown_metric_has_no_values() {
    let (api, _) = counted();
    let by_id = json!([{"Name": "KeyId", "Value": KEY}]);
    let decrypted = with(with(statistics(), "MetricName", json!("NumberOfDecryptCalls")), "Dimensions", by_id.clone());
    for (body, count) in [
        (decrypted.clone(), 1),
        (with(decrypted.clone(), "Dimensions", json!([{"Name": "KeyId", "Value": arn()}])), 1),
        (with(decrypted.clone(), "Unit", json!("Count")), 1),
        (with(decrypted.clone(), "Unit", json!("Seconds")), 0),
        (with(decrypted.clone(), "Namespace", json!("AWS/EC2")), 0),
        (with(decrypted, "MetricName", json!("CPUUtilization")), 0),
        (with(statistics(), "Dimensions", by_id), 0),
        (with(statistics(), "Dimensions", json!([])), 0),
    ] {
        let answer = ask(&api, "GetMetricStatistics", body.clone()).await;
        assert_eq!(answer.json()["Datapoints"].as_array().map(Vec::len), Some(count), "{body}");
    }
}

#[tokio::test]
async fn metrics_are_listed_by_name_and_dimension() {
    let (api, _) = counted();
    let names = async |body: Value| {
        let answer = ask(&api, "ListMetrics", body).await.json();
        let metrics = answer["Metrics"].as_array().unwrap().iter();
        metrics.map(|metric| metric["MetricName"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let all = ["NumberOfDecryptCalls", "NumberOfEncryptRequests", "SuccessfulRequest", "SuccessfulRequest"];
    assert_eq!(names(json!({})).await, all);
    assert_eq!(names(json!({"Namespace": "AWS/KMS", "RecentlyActive": "PT3H"})).await, all);
    assert_eq!(names(json!({"Dimensions": [{"Name": "KeyId"}]})).await, all[..2]);
    let decrypt = json!({"Dimensions": [{"Name": "Operation", "Value": "Decrypt"}]});
    assert_eq!(names(decrypt).await, all[3..]);
    assert_eq!(names(json!({"Namespace": "AWS/S3"})).await, Vec::<String>::new());
    assert_eq!(ask(&api, "ListMetrics", json!({"NextToken": "x"})).await.outcome.code, Some("InvalidNextToken"));
}

#[tokio::test]
async fn pages_of_metric_data_have_each_value_once() {
    let (api, _) = counted();
    let metric = |name: &str| {
        let dimensions = [json!({"Name": "KeyId", "Value": KEY})];
        let metric = json!({"Namespace": "AWS/KMS", "MetricName": name, "Dimensions": dimensions});
        json!({"Metric": metric, "Period": 60, "Stat": "Sum"})
    };
    let queries = json!([
        {"Id": "d", "MetricStat": metric("NumberOfDecryptCalls"), "Label": "Decrypted", "AccountId": "111122223333"},
        {"Id": "hidden", "MetricStat": metric("NumberOfEncryptRequests"), "ReturnData": false},
        {"Id": "e", "MetricStat": metric("NumberOfEncryptRequests")},
        {"Id": "none", "MetricStat": metric("Nonsense")},
        {"Id": "other", "MetricStat": metric("NumberOfDecryptCalls"), "AccountId": "444455556666"},
    ]);
    let body = json!({"MetricDataQueries": queries, "StartTime": MINUTE - 60, "EndTime": MINUTE + 60});
    let whole = ask(&api, "GetMetricData", body.clone()).await.json();
    let result = |id: &str, label: &str, values: &[f64]| {
        let times: Vec<u64> = values.iter().map(|_| MINUTE).collect();
        json!({"Id": id, "Label": label, "Timestamps": times, "Values": values, "StatusCode": "Complete"})
    };
    let results = [
        result("d", "Decrypted", &[1.0]),
        result("e", "NumberOfEncryptRequests", &[2.0]),
        result("none", "Nonsense", &[]),
        with(result("other", "NumberOfDecryptCalls", &[]), "StatusCode", json!("Forbidden")),
    ];
    assert_eq!(whole, json!({"MetricDataResults": results, "Messages": []}));
    let mut paged = with(body.clone(), "MaxDatapoints", json!(1));
    let mut values = Vec::new();
    loop {
        let page = ask(&api, "GetMetricData", paged.clone()).await.json();
        let results = page["MetricDataResults"].as_array().unwrap();
        let found: Vec<_> = results.iter().flat_map(|result| result["Values"].as_array().unwrap().clone()).collect();
        assert!(found.len() <= 1, "{page}");
        values.extend(found);
        let Some(token) = page.get("NextToken") else { break };
        paged["NextToken"] = token.clone();
    }
    assert_eq!(values, [1.0, 2.0]);
    for (member, value) in [
        ("MetricDataQueries", json!([{"Id": "e", "Expression": "1 + 1"}])),
        ("MetricDataQueries", json!([{"Id": "E", "MetricStat": metric("x")}])),
        ("MetricDataQueries", json!([{"Id": "e", "MetricStat": with(metric("x"), "Stat", json!("Most"))}])),
        ("MetricDataQueries", json!([{"Id": "e", "MetricStat": with(metric("x"), "Period", json!(61))}])),
        ("EndTime", json!(MINUTE - 60)),
        ("ScanBy", json!("Value")),
        ("MaxDatapoints", json!(0)),
    ] {
        let answer = ask(&api, "GetMetricData", with(body.clone(), member, value.clone())).await;
        assert_eq!((answer.status, answer.outcome.code), (400, Some("ValidationError")), "{value}");
    }
}

proptest! {
    #[test]
    fn no_form_causes_a_fault_of_the_service(
        names in prop::collection::vec("(member|[A-Z][a-z]{0,3}|[0-9]{1,2})(\\.(member|[0-9]|Name)){0,14}", 0..6),
    ) {
        let (api, _) = counted();
        let pairs: String = names.iter().map(|name| format!("&{name}=1")).collect();
        let answer = block(send(&api, form_draft(&format!("Action=GetMetricData{pairs}")).sign()));
        prop_assert_eq!(answer.status, 400);
    }
}
