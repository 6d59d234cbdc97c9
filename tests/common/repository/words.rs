//! Splits a command line like a shell. A page must not use other syntax, so that every shell reads the command in the
//! same way.

/// Splits a line into words, up to a comment.
///
/// # Errors
/// The line has syntax that is not supported.
pub fn split(line: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    let mut chars = line.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '#' if word.is_none() => break,
            c if c.is_whitespace() => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('\'') => break,
                        Some(c) => word.push(c),
                        None => return Err(format!("a quote is open: {line}")),
                    }
                }
            }
            '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some('"') => break,
                        Some('\\') => match chars.next() {
                            Some(c @ ('"' | '\\' | '$' | '`')) => word.push(c),
                            Some(c) => word.extend(['\\', c]),
                            None => return Err(format!("a quote is open: {line}")),
                        },
                        Some('$' | '`') => {
                            return Err(format!("a shell replaces {c} in double quotes: {line}"));
                        }
                        // An interactive bash replaces `!` with an entry of its history.
                        Some('!') => return Err(format!("quote ! with ': {line}")),
                        Some(c) => word.push(c),
                        None => return Err(format!("a quote is open: {line}")),
                    }
                }
            }
            '\\' => word.get_or_insert_default().push(chars.next().ok_or("the line ends with a backslash")?),
            '|' | '&' | ';' | '<' | '>' | '(' | ')' | '$' | '`' | '*' | '?' | '[' | '{' | '!' => {
                return Err(format!("quote {c}, or do not use it: {line}"));
            }
            '~' if word.is_none() => {
                return Err(format!("do not use ~, because each user has another home directory: {line}"));
            }
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Ok(words)
}
