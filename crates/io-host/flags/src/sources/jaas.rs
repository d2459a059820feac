//! Reads the SASL users from a JAAS file.

use std::collections::BTreeMap;

enum Token {
    /// A word, or a string without its quotes.
    Text(String),
    /// One of [`SIGNS`].
    Sign(char),
}

const SIGNS: [char; 4] = ['{', '}', '=', ';'];

/// The system properties that change what a file means.
#[derive(Default)]
pub(crate) struct Selection {
    /// The section with the users, if that is not `Server`.
    pub(crate) section: Option<String>,
    /// It replaces the password of the user `super`, if the file has that user.
    pub(crate) super_password: Option<String>,
}

/// Omits the password.
impl std::fmt::Debug for Selection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Selection").field("section", &self.section).finish_non_exhaustive()
    }
}

/// Returns the passwords by user. An error never quotes the file.
pub(crate) fn parse(text: &str, selection: &Selection) -> Result<BTreeMap<String, String>, String> {
    let tokens = tokens(text).ok_or("a string or a comment has no end")?;
    let wanted = selection.section.as_deref().unwrap_or("Server");
    let mut users = BTreeMap::<String, String>::new();
    // The users of other sections, such as QuorumServer, are not clients.
    let mut is_for_clients = true;
    for window in tokens.windows(3) {
        match window {
            [Token::Text(section), Token::Sign('{'), _] => is_for_clients = section == wanted,
            [Token::Sign('{' | ';'), Token::Text(module), _]
                if is_for_clients && module.ends_with(".Krb5LoginModule") =>
            {
                return Err(format!(
                    "the section {wanted} asks for Kerberos, which is not supported; use DigestLoginModule or client certificates"
                ));
            }
            [Token::Text(key), Token::Sign('='), Token::Text(password)] if is_for_clients => {
                let name = key.strip_prefix("user_");
                users.extend(name.map(|name| (name.to_owned(), password.clone())));
            }
            _ => {}
        }
    }
    // Java would expand it. Taken literally, it is a password that anybody can guess.
    if users.values().any(|it| it.split_once("${").is_some_and(|parts| parts.1.contains('}'))) {
        return Err("a password names a property with ${…}; write its value into the file".into());
    }
    if let Some(password) = &selection.super_password {
        users.entry("super".into()).and_modify(|it| it.clone_from(password));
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
    use super::{Selection, parse};

    #[test]
    fn only_the_users_of_the_server_section_count() {
        let text = r#"QuorumServer { a.Module required user_peer="p"; };
            Server { a.Module required // user_old="o"
              user_ann = "a;\"//" /* user_gone="g" */ user_bob=b; };"#;
        let users: Vec<_> = parse(text, &Selection::default()).unwrap().into_iter().collect();
        let user = |name: &str, password: &str| (name.to_owned(), password.to_owned());
        assert_eq!(users, [user("ann", "a;\"//"), user("bob", "b")]);
    }

    #[test]
    fn properties_select_the_section_and_the_password_of_super() {
        let text =
            "Server { a.Krb5LoginModule required; }; Own { a.Module required user_super=old; };";
        let selection =
            Selection { section: Some("Own".into()), super_password: Some("new".into()) };
        assert_eq!(parse(text, &selection), Ok([("super".into(), "new".into())].into()));
        assert!(parse(text, &Selection::default()).unwrap_err().contains("Kerberos"));
    }

    #[test]
    fn an_unterminated_file_and_a_password_that_is_empty_or_a_property_are_rejected() {
        for text in ["Server { user_a=\"b", "user_a=b /*", "user_a=''", "user_a='${secret}'"] {
            assert!(parse(text, &Selection::default()).is_err(), "{text}");
        }
    }
}
