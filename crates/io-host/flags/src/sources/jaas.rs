//! Reads SASL users from a JAAS file, using the same grammar as
//! `javax.security.auth.login.Configuration`:
//!
//! ```text
//! file    = section*
//! section = NAME "{" module* "}" ";"
//! module  = CLASS FLAG (KEY "=" VALUE)* ";"
//! ```
//!
//! As in Java, any other syntax causes the whole file to be rejected. Skipping unknown syntax would
//! be unsafe: `#` does not start a comment in this format, so a user that the operator meant to
//! disable could still log in.

use std::collections::BTreeMap;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A login module in a section.
struct Module {
    class: String,
    options: BTreeMap<String, String>,
}

/// The system properties that affect how a JAAS file is interpreted.
#[derive(Default)]
pub(crate) struct Selection {
    /// The name of the section that lists the users. `None` selects `Server`.
    pub(crate) section: Option<String>,
    /// Overrides the password of the user `super`, if the file defines that user.
    pub(crate) super_password: Option<String>,
}

/// Omits the password.
impl std::fmt::Debug for Selection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Selection").field("section", &self.section).finish_non_exhaustive()
    }
}

/// Parses a JAAS file into a map from username to password. Errors never quote the file, since it
/// contains passwords.
pub(crate) fn parse(text: &str, selection: &Selection) -> Result<BTreeMap<String, String>, String> {
    let mut sections = Parser { text, rest: text }.sections()?;
    // Users in other sections, such as QuorumServer, are not clients.
    let wanted = selection.section.as_deref().unwrap_or("Server");
    let mut users = BTreeMap::<String, String>::new();
    for module in sections.remove(wanted).unwrap_or_default() {
        if module.class.ends_with(".Krb5LoginModule") {
            return Err(format!(
                "the {wanted} section uses Kerberos, which is not supported; use \
                 DigestLoginModule or client certificates"
            ));
        }
        for (key, password) in module.options {
            users.extend(key.strip_prefix("user_").map(|name| (name.to_owned(), password)));
        }
    }
    // Java would expand the property reference. Used literally, it would be an easily guessed
    // password.
    if users.values().any(|it| it.split_once("${").is_some_and(|parts| parts.1.contains('}'))) {
        return Err(
            "a password contains a ${…} property reference, which is not supported; put the \
             actual value in the file"
                .into(),
        );
    }
    if let Some(password) = &selection.super_password {
        users.entry("super".into()).and_modify(|it| it.clone_from(password));
    }
    if users.values().any(String::is_empty) {
        return Err("a user's password cannot be empty".into());
    }
    Ok(users)
}

struct Parser<'a> {
    text: &'a str,
    /// The part of `text` that has not been read yet.
    rest: &'a str,
}

impl Parser<'_> {
    fn sections(&mut self) -> Result<BTreeMap<String, Vec<Module>>, String> {
        let mut sections = BTreeMap::new();
        while self.peek()?.is_some() {
            let name = self.value("a section name")?;
            if sections.contains_key(&name) {
                return Err(self.error("a unique section name"));
            }
            self.expect('{')?;
            let mut modules = Vec::new();
            while !self.accept('}')? {
                modules.push(self.module()?);
            }
            self.expect(';')?;
            sections.insert(name, modules);
        }
        Ok(sections)
    }

    fn module(&mut self) -> Result<Module, String> {
        let class = self.value("a login module or `}`")?;
        let expected = "required, requisite, sufficient or optional";
        if !CONTROL_FLAGS.contains(&self.value(expected)?.to_ascii_lowercase().as_str()) {
            return Err(self.error(expected));
        }
        let mut options = BTreeMap::new();
        while !self.accept(';')? {
            let key = self.value("an option or `;`")?;
            self.expect('=')?;
            options.insert(key, self.value("a value in double quotes")?);
        }
        Ok(Module { class, options })
    }

    /// Skips whitespace and comments, and returns the next character.
    fn peek(&mut self) -> Result<Option<char>, String> {
        loop {
            self.rest = self.rest.trim_start_matches(|it| it <= ' ');
            if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment
                    .split_once("*/")
                    .ok_or_else(|| self.error("a comment that ends with `*/`"))?
                    .1;
            } else if self.rest.starts_with("//") {
                self.rest = self.rest.trim_start_matches(|it| !matches!(it, '\n' | '\r'));
            } else {
                return Ok(self.rest.chars().next());
            }
        }
    }

    fn accept(&mut self, sign: char) -> Result<bool, String> {
        self.peek()?;
        let Some(rest) = self.rest.strip_prefix(sign) else { return Ok(false) };
        self.rest = rest;
        Ok(true)
    }

    fn expect(&mut self, sign: char) -> Result<(), String> {
        if self.accept(sign)? { Ok(()) } else { Err(self.error(&format!("`{sign}`"))) }
    }

    /// Reads an unquoted word or a quoted string. A word cannot start with a digit, dot or dash,
    /// because Java would parse it as a number.
    fn value(&mut self, expected: &str) -> Result<String, String> {
        let starts_word =
            |it: char| it.is_ascii_alphabetic() || matches!(it, '$' | '_' | '*' | '\u{a0}'..);
        if self.accept('"')? {
            return self.quoted().ok_or_else(|| self.error("a closing `\"` on the same line"));
        }
        if !self.rest.starts_with(starts_word) {
            return Err(self.error(expected));
        }
        let end = self.rest.find(|it| !starts_word(it) && !matches!(it, '0'..='9' | '.' | '-'));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        Ok(word.into())
    }

    /// Reads the rest of a string whose opening quote has been read.
    fn quoted(&mut self) -> Option<String> {
        let mut string = String::new();
        let mut chars = self.rest.chars();
        loop {
            match chars.next()? {
                '"' => break,
                '\n' | '\r' => return None,
                '\\' => string.push(unescape(&mut chars)?),
                other => string.push(other),
            }
        }
        self.rest = chars.as_str();
        Some(string)
    }

    /// Builds a syntax error. It includes the line number but not the text, which may be a
    /// password.
    fn error(&self, expected: &str) -> String {
        let line = 1 + self.text.matches('\n').count() - self.rest.matches('\n').count();
        let hint = if self.rest.starts_with('#') {
            "; `#` does not start a comment in a JAAS file, so use `//`"
        } else {
            ""
        };
        format!("line {line}: expected {expected}{hint}")
    }
}

/// Decodes the escape sequence after a backslash.
fn unescape(chars: &mut std::str::Chars<'_>) -> Option<char> {
    let first = chars.next()?;
    if let Some(mut code) = first.to_digit(8) {
        // An octal escape is at most \377.
        for _ in 0..if code < 4 { 2 } else { 1 } {
            let Some(digit) = chars.clone().next().and_then(|it| it.to_digit(8)) else { break };
            chars.next();
            code = code * 8 + digit;
        }
        return char::from_u32(code);
    }
    Some(match first {
        'a' => '\x07',
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'v' => '\x0b',
        other => other,
    })
}

#[cfg(test)]
mod tests {
    use super::{Selection, parse};

    #[test]
    fn only_users_in_the_server_section_are_loaded() {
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
    fn escapes_in_a_password_are_decoded_as_in_java() {
        let text = r#"Server { a.Module REQUIRED "user_a@b"="\t\101\477\q\\"; };"#;
        let users = parse(text, &Selection::default());
        assert_eq!(users, Ok([("a@b".into(), "\tA'7q\\".into())].into()));
    }

    /// Regression test: unknown syntax used to be skipped, so a user commented out with `#` could
    /// still log in.
    #[test]
    fn a_syntax_error_rejects_the_file_and_names_only_its_line() {
        for line in [
            "# user_old=\"secret\"; };",
            "#user_old=\"secret\"; };",
            "-- user_old=\"secret\"; };",
            "; user_old=\"secret\"; };",
            "user_old=\"secret\" };",
            "user_old=\"secret\"; }",
            "user_old='secret'; };",
            "user_old=1secret; };",
            "user_old=secret!; };",
            "user_old=\"secret; };\n\"; };",
            "; }; user_old=\"secret\";",
            "; }; Server { a.Module required user_old=\"secret\"; };",
            "; a.Module maybe user_old=\"secret\"; };",
            "; }; /* secret",
        ] {
            let text = format!("Server {{ a.Module required user_ann=\"a\"\n{line}");
            let error = parse(&text, &Selection::default()).unwrap_err();
            assert!(error.starts_with("line 2: ") && !error.contains("secret"), "{line}: {error}");
        }
    }

    #[test]
    fn a_password_that_is_empty_or_a_property_is_rejected() {
        for password in ["", "${secret}"] {
            let text = format!("Server {{ a.Module required user_a=\"{password}\"; }};");
            assert!(parse(&text, &Selection::default()).unwrap_err().contains("password"));
        }
    }
}
