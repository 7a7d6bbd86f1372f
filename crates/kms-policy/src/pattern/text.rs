//! Writes a compiled pattern for operators.

use super::{Part, Pattern};
use std::fmt;

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| match part {
            Part::Literal(text) => f.write_str(&text.replace('*', "${*}").replace('?', "${?}")),
            Part::Many => f.write_str("*"),
            Part::One => f.write_str("?"),
            Part::Variable { key, default: None } => write!(f, "${{{}}}", key.name()),
            Part::Variable { key, default: Some(default) } => write!(f, "${{{}, '{default}'}}", key.name()),
        })
    }
}
