//! Tokenizes Rust source code, removes test-only items, and extracts the paths that the code refers
//! to.
//!
//! We use tokens instead of a syntax tree because they also expose the paths inside macro
//! invocations.

use proc_macro2::{Delimiter, Spacing, TokenStream, TokenTree};
use std::iter::Peekable;
use std::slice::Iter;

/// An identifier or punctuation token. Literals and comments are omitted.
#[derive(Debug)]
pub(super) struct Token {
    pub(super) line: usize,
    pub(super) text: String,
}

/// A tokenized source file, excluding its `#[cfg(test)]` items.
#[derive(Debug, Default)]
pub(super) struct Code {
    pub(super) tokens: Vec<Token>,
    /// The number of lines in the excluded test items.
    pub(super) test_lines: usize,
    /// The modules declared as `#[cfg(test)] mod name;`.
    pub(super) test_modules: Vec<String>,
}

/// A path that appears in a `use` declaration or elsewhere in the code.
#[derive(Debug)]
pub(super) struct PathRef<'a> {
    pub(super) line: usize,
    pub(super) parts: Vec<&'a str>,
    pub(super) in_use: bool,
}

impl Code {
    /// Tokenizes a source file. Invalid source yields no tokens, since the compiler will report the
    /// error anyway.
    pub(super) fn parse(text: &str) -> Self {
        let mut code = Self::default();
        code.add(text.parse().unwrap_or_default());
        // Otherwise, the lexer retains every file it has parsed and searches all of them on each
        // line number lookup.
        proc_macro2::extra::invalidate_current_thread_spans();
        code
    }

    fn add(&mut self, stream: TokenStream) {
        let mut trees = stream.into_iter();
        while let Some(tree) = trees.next() {
            let line = tree.span().start().line;
            let mut push = |text: &str| self.tokens.push(Token { line, text: text.into() });
            match tree {
                TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                    push("{");
                    self.add(group.stream());
                    self.tokens.push(Token { line, text: "}".into() });
                }
                TokenTree::Group(group) if is_visibility(&group) => {}
                TokenTree::Group(group) if is_cfg_test(&group) => self.skip_item(line, &mut trees),
                TokenTree::Group(group) => {
                    push("(");
                    self.add(group.stream());
                    self.tokens.push(Token { line, text: ")".into() });
                }
                TokenTree::Punct(it) if it.as_char() == ':' && it.spacing() == Spacing::Joint => {
                    trees.next();
                    push("::");
                }
                TokenTree::Literal(_) => {}
                other => push(&other.to_string()),
            }
        }
    }

    /// Skips an item, up to and including its terminating `;` or block.
    fn skip_item(&mut self, first_line: usize, trees: &mut impl Iterator<Item = TokenTree>) {
        let mut names = Vec::new();
        let end = trees.find(|tree| match tree {
            TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
            other => {
                names.push(other.to_string());
                other.to_string() == ";"
            }
        });
        self.test_lines += end.map_or(0, |end| end.span().end().line + 1 - first_line);
        if let [.., keyword, name, semicolon] = names.as_slice()
            && (keyword.as_str(), semicolon.as_str()) == ("mod", ";")
        {
            self.test_modules.push(name.clone());
        }
    }

    /// Returns all `use` paths, with groups expanded, and all other paths that have at least two
    /// segments.
    pub(super) fn paths(&self) -> Vec<PathRef<'_>> {
        let mut tokens = self.tokens.iter().peekable();
        let mut paths = Vec::new();
        while let Some(token) = tokens.peek() {
            let line = token.line;
            let in_use = token.text == "use";
            // Skip `$crate`, since these paths are resolved where the macro is expanded.
            if tokens.next_if(|it| it.text == "$").is_some() {
                tokens.next_if(|it| it.text == "crate");
                continue;
            }
            tokens.next_if(|_| in_use);
            let found = parse_tree(&mut tokens, Vec::new());
            let found = found.into_iter().filter(|parts| in_use || parts.len() > 1);
            paths.extend(found.map(|parts| PathRef { line, parts, in_use }));
        }
        paths
    }
}

/// Returns true for a visibility such as `pub(in crate::a)`, whose path is not an import.
fn is_visibility(group: &proc_macro2::Group) -> bool {
    matches!(group.stream().into_iter().next(), Some(TokenTree::Ident(first)) if first == "in")
}

fn is_cfg_test(group: &proc_macro2::Group) -> bool {
    let mut trees = group.stream().into_iter().map(|tree| tree.to_string());
    group.delimiter() == Delimiter::Bracket
        && trees.next().is_some_and(|name| name == "cfg")
        && trees.next().is_some_and(|condition| condition == "(test)")
}

/// Parses `a::b::{c, d::e as f}` or a single token.
fn parse_tree<'a>(
    tokens: &mut Peekable<Iter<'a, Token>>,
    mut path: Vec<&'a str>,
) -> Vec<Vec<&'a str>> {
    while let Some(token) = tokens.next() {
        if token.text == "{" && !path.is_empty() {
            let mut paths = Vec::new();
            while tokens.peek().is_some() && tokens.next_if(|it| it.text == "}").is_none() {
                paths.extend(parse_tree(tokens, path.clone()));
                while tokens.next_if(|it| it.text != "," && it.text != "}").is_some() {}
                tokens.next_if(|it| it.text == ",");
            }
            return paths;
        }
        if token.text != "self" || path.is_empty() {
            path.push(&token.text);
        }
        if tokens.next_if(|it| it.text == "::").is_none() {
            break;
        }
    }
    vec![path]
}

/// Resolves a path that starts with `crate`, `self` or `super`, as seen from `module`, to a path
/// from the crate root. Returns `None` for other paths.
pub(super) fn resolve<'a>(module: &[&'a str], parts: &[&'a str]) -> Option<Vec<&'a str>> {
    match parts.split_first()? {
        (&"crate", rest) => Some(rest.to_vec()),
        (&"self", rest) => Some([module, rest].concat()),
        (&"super", rest) => {
            let (_, parent) = module.split_last()?;
            resolve(parent, rest).or_else(|| Some([parent, rest].concat()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_in_groups_and_macros_but_not_in_text_or_tests() {
        let code = Code::parse(
            "use a::{self, b::{c as x, d}, e::*};\n/// no::doc\nfn f() { m!(g::h(\"no::text\")) }\n\
             #[cfg(test)]\nmod tests {\n use no::test;\n}\n#[cfg(test)] mod kit;\npub(in no::path) use i;",
        );
        let show = |path: &PathRef<'_>| format!("{}:{}", path.line, path.parts.join("."));
        let paths: Vec<_> = code.paths().iter().map(show).collect();
        assert_eq!(paths, ["1:a", "1:a.b.c", "1:a.b.d", "1:a.e.*", "3:g.h", "9:i"]);
        assert_eq!((code.test_lines, code.test_modules), (5, vec!["kit".into()]));
    }
}
