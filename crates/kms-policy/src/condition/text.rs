//! Writes a compiled condition for operators, as in `aws:sourceip IpAddress 10.0.0.0/8`.

use super::Condition;
use super::operator::{Comparison, Operator, Quantifier};
use super::value::{BILLION, Decimal, Value};
use crate::arn::ArnPattern;
use crate::request::Fact;
use kms_types::Timestamp;
use std::fmt;

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values: Vec<String> = self.values.iter().map(Value::to_string).collect();
        write!(f, "{} {} {}", self.key.name(), self.operator, values.join(", "))
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quantifier = match self.quantifier {
            Some(Quantifier::All) => "ForAllValues:",
            Some(Quantifier::Any) => "ForAnyValue:",
            None => "",
        };
        let mut name = match self.comparison {
            Comparison::Arn => "ArnLike".to_owned(),
            named_as_in_policies => format!("{named_as_in_policies:?}"),
        };
        if self.negated {
            let verb = name.find("Equals").or_else(|| name.find("Like"));
            name.insert_str(verb.unwrap_or(0), "Not");
        }

        write!(f, "{quantifier}{name}{}", if self.if_exists { "IfExists" } else { "" })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(pattern) => write!(f, "{:?}", pattern.to_string()),
            Self::Arn(pattern) => pattern.fmt(f),
            Self::Boolean(value) => value.fmt(f),
            Self::Network(address, prefix) => write!(f, "{address}/{prefix}"),
            Self::Number(Decimal(billionths)) => f.write_str(&decimal(*billionths)),
            Self::Date(nanoseconds) => {
                let millis = u64::try_from(nanoseconds / 1_000_000).ok();
                let date = millis.and_then(|millis| Fact::Moment(Timestamp::from_millis(millis)).text());
                f.write_str(&date.unwrap_or_else(|| decimal(*nanoseconds)))
            }
        }
    }
}

impl fmt::Display for ArnPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let segments: Vec<String> = self.patterns().iter().map(ToString::to_string).collect();
        write!(f, "{:?}", if self.is_any() { "*".to_owned() } else { segments.join(":") })
    }
}

fn decimal(billionths: i128) -> String {
    let sign = if billionths < 0 { "-" } else { "" };
    let text = format!("{sign}{}.{:09}", billionths.abs() / BILLION, billionths.abs() % BILLION);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::Json;
    use crate::test_requests::SYNTAX;

    #[test]
    fn a_condition_is_written_with_the_words_of_its_policy() {
        for (key, operator, value) in [
            ("aws:sourceip", "NotIpAddress", "10.0.0.0/8"),
            ("aws:epochtime", "NumericNotEqualsIfExists", "100"),
            ("aws:epochtime", "NumericLessThan", "-0.25"),
            ("aws:currenttime", "DateLessThan", "2030-01-02T03:04:05Z"),
            ("aws:tagkeys", "ForAnyValue:StringNotLike", r#""a?${*}*${aws:username}""#),
            ("aws:sourcearn", "ArnNotLike", r#""arn:aws:s3:::*""#),
        ] {
            let block = format!(r#"{{"{operator}": {{"{key}": "{}"}}}}"#, value.trim_matches('"'));
            let conditions = Condition::parse_block(&Json::parse(&block).unwrap(), SYNTAX).unwrap();
            assert_eq!(conditions[0].to_string(), format!("{key} {operator} {value}"));
        }
    }
}
