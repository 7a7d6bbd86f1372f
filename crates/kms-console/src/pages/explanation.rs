//! The form of `explain-access`, and its answer with the deciding statements marked.

use crate::json::{self, Line};
use crate::parts::{Badge, Command, Facts, Select};
use crate::visit::{Fields, Visit};
use askama::Template;
use askama::filters::HtmlSafe;
use kms_client::{Client, access};
use kms_proto::cluster::v1::{ExplainAccessRequest, ExplainAccessResponse};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Template)]
#[template(path = "explanation.html")]
pub(super) struct Explanation<'a> {
    query: &'a Fields,
    region: Select,
    note: String,
    has_failed: bool,
    answer: Option<Arc<Answer>>,
    command: Option<Command>,
}

impl HtmlSafe for Explanation<'_> {}

struct Answer {
    is_allowed: bool,
    verdict: Badge,
    request: String,
    decisions: Vec<Decision>,
    notes: Vec<String>,
}

struct Decision {
    facts: Facts,
    /// Each deciding statement in words, with the lines of its policy.
    statements: Vec<(String, Vec<Line>)>,
}

pub(super) async fn of(visit: &Visit) -> Explanation<'_> {
    let (query, regions) = (&visit.query, visit.snapshot.inspectable());
    let first = regions.first().map_or("", |region| region.as_str());
    let region = Some(query.get("region")).filter(|region| !region.is_empty()).unwrap_or(first);
    let names = visit.snapshot.regions.iter().map(|it| it.name.as_str()).filter(|it| !visit.snapshot.is_witness(it));
    let select = Select::new("Region", "region", None, names, region);
    let mut shown =
        Explanation { query, region: select, note: String::new(), has_failed: false, answer: None, command: None };
    if query.get("principal").is_empty() {
        return shown;
    }
    let mut arguments = vec!["explain-access", "--principal", query.get("principal"), "--action", query.get("action")];
    for (field, flag) in [("key", "--key"), ("context", "--context"), ("facts", "--fact")] {
        arguments.extend(query.get(field).lines().filter(|line| !line.is_empty()).flat_map(|line| [flag, line]));
    }
    arguments.extend(["--region", region]);
    let texts = ["principal", "action", "key", "context", "facts"].map(|name| query.get(name).to_owned());
    let can_answer = regions.iter().any(|known| known.as_str() == region);
    let read = explain(visit.quick_client(), can_answer.then(|| region.to_owned()), texts);
    let reading = visit.read(format!("{arguments:?}"), visit.always(), read).await;
    (shown.note, shown.has_failed, shown.answer) = (reading.note, reading.has_failed, reading.value);
    shown.command = Some(visit.command(&arguments));
    shown
}

async fn explain(client: Client, region: Option<String>, texts: [String; 5]) -> Result<Answer, String> {
    let [principal, action, key_id, context, facts] = texts;
    let request =
        ExplainAccessRequest { principal, action, key_id, encryption_context: pairs(&context)?, facts: pairs(&facts)? };
    let region = client.known(&region.ok_or("This Region does not answer.")?).map_err(|error| error.to_string())?;
    let explained = access::explain(&client, &region, request).await.map_err(|error| error.to_string())?;
    let mut decisions = Vec::new();
    for decision in &explained.decisions {
        let mut statements = Vec::new();
        for statement in &decision.statements {
            let policy = access::policy_of(&client, &explained, decision, statement).await.unwrap_or_default();
            statements.push((access::statement_words(statement), json::lines(&policy, Some(statement.index))));
        }
        let labels = ["Resource", "Rule", "Grant", "Missing"].into_iter();
        let values = [&decision.resource, &decision.rule, &decision.grant_id, &decision.missing].map(String::clone);
        let lines = labels.zip(values).filter(|(_, value)| !value.is_empty()).collect();
        decisions.push(Decision { facts: Facts { lines }, statements });
    }
    let ExplainAccessResponse { allowed, region, principal, action, notes, .. } = explained;
    let verdict = if allowed { Badge::good("Allowed") } else { Badge::bad("Denied") };
    Ok(Answer {
        is_allowed: allowed,
        verdict,
        request: format!("{action} by {principal} in {region}"),
        decisions,
        notes,
    })
}

fn pairs(text: &str) -> Result<BTreeMap<String, String>, String> {
    let pair = |line: &str| match line.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err(format!("Expected KEY=VALUE: {line}")),
    };
    text.lines().filter(|line| !line.is_empty()).map(pair).collect()
}
