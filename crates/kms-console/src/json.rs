//! Indents a JSON text line by line. Unlike a parser, it keeps the order of members.

/// One line of an indented text.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) text: String,
    pub(crate) is_marked: bool,
}

/// Indents a text, and marks the lines of the policy statement with this index. In a policy, the statements are the only
/// objects that have no other object than the whole document around them.
pub(crate) fn lines(json: &str, statement: Option<u32>) -> Vec<Line> {
    let (mut lines, mut line) = (Vec::new(), Line { text: String::new(), is_marked: false });
    let (mut depth, mut objects, mut statements) = (0_usize, 0_usize, 0_u32);
    let (mut is_string, mut is_escaped) = (false, false);
    let mut next_line = |line: &mut Line, depth: usize| {
        let ended = std::mem::replace(line, Line { text: "  ".repeat(depth), is_marked: false });
        lines.extend((!ended.text.trim().is_empty()).then_some(ended));
    };
    for character in json.chars() {
        match character {
            _ if is_string => {
                (is_string, is_escaped) = (is_escaped || character != '"', !is_escaped && character == '\\')
            }
            '"' => is_string = true,
            '{' => {
                objects += 1;
                statements += u32::from(objects == 2);
            }
            '}' | ']' => {
                depth = depth.saturating_sub(1);
                next_line(&mut line, depth);
            }
            _ if character.is_whitespace() => continue,
            _ => {}
        }
        line.text.push(character);
        line.is_marked |= objects >= 2 && statement == statements.checked_sub(1);
        match character {
            _ if is_string => {}
            '{' | '[' => {
                depth += 1;
                next_line(&mut line, depth);
            }
            ',' => next_line(&mut line, depth),
            ':' => line.text.push(' '),
            '}' => objects = objects.saturating_sub(1),
            _ => {}
        }
    }
    next_line(&mut line, 0);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marked(json: &str, statement: u32) -> String {
        lines(json, Some(statement)).iter().filter(|line| line.is_marked).map(|line| line.text.trim()).collect()
    }

    #[test]
    fn exactly_one_statement_is_marked() {
        let policy = r#"{"Statement":[{"Sid":"{\"[,"}, {"Principal":{"AWS":["*"]}},{"Sid":"c"}],"Version":"1"}"#;
        assert_eq!(marked(policy, 0), r#"{"Sid": "{\"[,"},"#);
        assert_eq!(marked(policy, 1), r#"{"Principal": {"AWS": ["*"]}},"#);
        assert_eq!(marked(r#"{"Statement":{"Sid":"a"}}"#, 0), r#""Statement": {"Sid": "a"}"#);
    }
}
