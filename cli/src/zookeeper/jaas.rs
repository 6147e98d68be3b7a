//! The users of SASL DIGEST-MD5 in a JAAS file. Errors quote nothing, because it holds passwords.

const MALFORMED: &str = "it must have the form Server { MODULE required NAME=\"VALUE\" ...; };";

#[derive(PartialEq, Eq)]
enum Token {
    Text(String),
    Sign(char),
}

/// The names and passwords of the `user_NAME` options in a section.
pub(super) fn users(text: &str, section: &str) -> Result<Vec<(String, String)>, &'static str> {
    use Token::{Sign, Text};
    let tokens = tokens(text).ok_or("unterminated quote or comment")?;
    let mut users = Vec::new();
    for block in tokens.split_inclusive(|token| *token == Sign('}')) {
        let body = match block.strip_prefix(&[Sign(';')]).unwrap_or(block) {
            [Text(name), Sign('{'), body @ .., Sign('}')] if name == section => body,
            [] | [Text(_), Sign('{'), .., Sign('}')] => continue,
            _ => return Err(MALFORMED),
        };
        for entry in body.split(|token| *token == Sign(';')).filter(|entry| !entry.is_empty()) {
            let [Text(module), Text(_), options @ ..] = entry else { return Err(MALFORMED) };
            // Kafka's guides name their PlainLoginModule here, and ZooKeeper only reads its users.
            if !module.ends_with("DigestLoginModule") && !module.ends_with("PlainLoginModule") {
                return Err(
                    "only DigestLoginModule and PlainLoginModule are supported, not Kerberos",
                );
            }
            for option in options.chunks(3) {
                let [Text(name), Sign('='), Text(value)] = option else { return Err(MALFORMED) };
                let Some(user) = name.strip_prefix("user_") else { continue };
                if value.contains("${") {
                    return Err("${...} is not expanded in passwords. Write the password itself");
                }
                users.push((user.to_owned(), value.clone()));
            }
        }
    }
    Ok(users)
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        if rest.starts_with("//") {
            rest = rest.split_once(['\n', '\r']).map_or("", |(_, after)| after);
        } else if let Some(comment) = rest.strip_prefix("/*") {
            rest = comment.split_once("*/")?.1;
        } else if "{};=".contains(first) {
            tokens.push(Token::Sign(first));
            rest = &rest[1..];
        } else if matches!(first, '"' | '\'') {
            let (mut value, mut chars) = (String::new(), rest[1..].chars());
            loop {
                match chars.next()? {
                    '\\' => value.push(chars.next()?),
                    char if char == first => break,
                    char => value.push(char),
                }
            }
            tokens.push(Token::Text(value));
            rest = chars.as_str();
        } else {
            let end = rest.find(|char: char| char.is_whitespace() || "{};=".contains(char));
            let (word, after) = rest.split_at(end.unwrap_or(rest.len()));
            tokens.push(Token::Text(word.to_owned()));
            rest = after;
        }
        rest = rest.trim_start();
    }
    Some(tokens)
}
