//! Reads the SASL users from a JAAS file.

use std::collections::BTreeMap;

enum Token {
    /// A word, or a string without its quotes.
    Text(String),
    /// One of [`SIGNS`].
    Sign(char),
}

const SIGNS: [char; 4] = ['{', '}', '=', ';'];

/// Returns the passwords by user. An error never quotes the file.
pub(crate) fn parse(text: &str) -> Result<BTreeMap<String, String>, String> {
    let tokens = tokens(text).ok_or("a string or a comment has no end")?;
    let mut users = BTreeMap::new();
    // The users of other sections, such as QuorumServer, are not clients.
    let mut is_for_clients = true;
    for window in tokens.windows(3) {
        match window {
            [Token::Text(section), Token::Sign('{'), _] => is_for_clients = section == "Server",
            [Token::Text(key), Token::Sign('='), Token::Text(password)] if is_for_clients => {
                let name = key.strip_prefix("user_");
                users.extend(name.map(|name| (name.to_owned(), password.clone())));
            }
            _ => {}
        }
    }
    if users.is_empty() {
        return Err("the section Server has no entry user_NAME=\"PASSWORD\"".into());
    }
    if users.values().any(String::is_empty) {
        return Err("the password of a user cannot be empty".into());
    }
    Ok(users)
}

fn tokens(text: &str) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        let after_first = rest.strip_prefix(first)?;
        let tail = if let Some(comment) = rest.strip_prefix("/*") {
            comment.split_once("*/")?.1
        } else if rest.starts_with("//") {
            rest.split_once('\n').map_or("", |(_, tail)| tail)
        } else if SIGNS.contains(&first) {
            tokens.push(Token::Sign(first));
            after_first
        } else if matches!(first, '"' | '\'') {
            let (string, tail) = quoted(after_first, first)?;
            tokens.push(Token::Text(string));
            tail
        } else {
            let end = rest.find(|it: char| it.is_whitespace() || SIGNS.contains(&it));
            let (word, tail) = rest.split_at(end.unwrap_or(rest.len()));
            tokens.push(Token::Text(word.to_owned()));
            tail
        };
        rest = tail.trim_start();
    }
    Some(tokens)
}

/// The string up to the closing `quote`, and the text after that.
fn quoted(text: &str, quote: char) -> Option<(String, &str)> {
    let mut string = String::new();
    let mut chars = text.chars();
    loop {
        match chars.next()? {
            '\\' => string.push(chars.next()?),
            end if end == quote => return Some((string, chars.as_str())),
            other => string.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn only_the_users_of_the_server_section_count() {
        let text = r#"QuorumServer { a.Module required user_peer="p"; };
            Server { a.Module required // user_old="o"
              user_ann = "a;\"//" /* user_gone="g" */ user_bob=b; };"#;
        let users: Vec<_> = parse(text).unwrap().into_iter().collect();
        let user = |name: &str, password: &str| (name.to_owned(), password.to_owned());
        assert_eq!(users, [user("ann", "a;\"//"), user("bob", "b")]);
    }

    #[test]
    fn jaas_file_that_is_empty_or_unterminated_is_rejected() {
        for text in ["", "Server { user_a=\"b", "user_a=b /*"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
