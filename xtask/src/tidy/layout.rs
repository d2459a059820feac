//! Limits the size of files and functions.

use super::tree::{RepoTree, SourceFile};
use super::{Diagnostic, mask};

/// Lines of a file, tests apart.
const FILE_MAX: usize = 800;
/// Above this a file is worth a second look.
const FILE_LOOK: usize = 450;
/// Lines of a function.
const FUNCTION_MAX: usize = 70;

/// Bytes of any file. History keeps it for ever, also if it goes again.
const BYTES_MAX: u64 = 1 << 20;

/// Functions that are tables of like things: path, name, reason.
const LONG_FUNCTIONS: &[(&str, &str, &str)] = &[];

/// Counts the lines of every source file and function, and weighs all files.
pub(super) fn check(tree: &RepoTree) -> Vec<Diagnostic> {
    let sources = tree.sources().flat_map(|source| file(&source).into_iter().chain(long(&source)));
    sources.chain(heavy(tree)).collect()
}

fn heavy(tree: &RepoTree) -> impl Iterator<Item = Diagnostic> {
    tree.sizes.iter().filter(|(_, bytes)| *bytes > BYTES_MAX).map(|(path, bytes)| {
        let message = format!("{bytes} bytes, at most {BYTES_MAX}: what a program makes stays out");
        Diagnostic::fault(path, 1, "sizes", message)
    })
}

fn file(source: &SourceFile<'_>) -> Option<Diagnostic> {
    let path = &source.file.path;
    let lines = lines_without_tests(source);
    if lines > FILE_MAX {
        let message =
            format!("{lines} lines without tests, at most {FILE_MAX}: give a job its own file");
        return Some(Diagnostic::fault(path, 1, "sizes", message));
    }
    let message = || format!("{lines} lines without tests: does it do two jobs?");
    (lines > FILE_LOOK).then(|| Diagnostic::warning(path, 1, "sizes", message()))
}

/// Comments count, for they are read too.
fn lines_without_tests(source: &SourceFile<'_>) -> usize {
    let text = &source.file.text;
    text.lines().count() - mask::test_lines(&mask::code(text))
}

fn long<'a>(source: &SourceFile<'a>) -> impl Iterator<Item = Diagnostic> + use<'a> {
    let path = source.file.path.as_str();
    functions(&source.file.code)
        .into_iter()
        .filter(move |function| {
            let exempt = LONG_FUNCTIONS
                .iter()
                .any(|(file, name, _)| *file == path && *name == function.name);
            function.lines > FUNCTION_MAX && !exempt
        })
        .map(move |Function { name, line, lines }| {
            let message =
                format!("`{name}` has {lines} lines, at most {FUNCTION_MAX}: name its parts");
            Diagnostic::fault(path, line, "sizes", message)
        })
}

#[derive(Debug, PartialEq, Eq)]
struct Function {
    name: String,
    line: usize,
    lines: usize,
}

/// Every function with a body, from its `fn` to its closing brace.
fn functions(code: &str) -> Vec<Function> {
    let starts = code.match_indices("fn ").filter(|(at, _)| {
        let before = code.get(..*at).and_then(|text| text.chars().next_back());
        !before.is_some_and(|c| c.is_alphanumeric() || c == '_')
    });
    starts.filter_map(|(at, _)| function(code, at)).collect()
}

fn function(code: &str, at: usize) -> Option<Function> {
    let (before, from) = code.split_at_checked(at)?;
    let rest = from.get(3..)?.trim_start();
    let name: String = rest.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    if name.is_empty() {
        return None;
    }
    let body = from.get(..body_end(from)?)?;
    Some(Function {
        name,
        line: before.matches('\n').count() + 1,
        lines: body.matches('\n').count() + 1,
    })
}

/// Where the body's brace closes; nothing if the function has no body.
fn body_end(from: &str) -> Option<usize> {
    let (mut depth, mut brackets) = (0_i32, 0_i32);
    for (at, here) in from.char_indices() {
        match here {
            '(' | '[' if depth == 0 => brackets += 1,
            ')' | ']' if depth == 0 => brackets -= 1,
            ';' if depth == 0 && brackets == 0 => return None,
            '{' if brackets == 0 => depth += 1,
            '}' if brackets == 0 => depth -= 1,
            _ => continue,
        }
        if here == '}' && depth == 0 && brackets == 0 {
            return Some(at);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::Severity;
    use super::super::tree::tree;
    use super::{check, functions};

    fn sizes(text: &str) -> Vec<Severity> {
        check(&tree(&[("crates/kv/src/a.rs", text)]))
            .into_iter()
            .map(|found| found.severity)
            .collect()
    }

    #[test]
    fn long_files_are_told() {
        assert_eq!(sizes(&"const A: u8 = 1;\n".repeat(450)), []);
        assert_eq!(sizes(&"const A: u8 = 1;\n".repeat(451)), [Severity::Warning]);
        assert_eq!(sizes(&"// why\n".repeat(801)), [Severity::Fault]);
    }

    #[test]
    fn heavy_files_are_told() {
        let mut tree = tree(&[]);
        tree.sizes = vec![("small.svg".into(), 1 << 20), ("run.log".into(), (1 << 20) + 1)];
        let paths: Vec<String> = check(&tree).into_iter().map(|found| found.path).collect();
        assert_eq!(paths, ["run.log"]);
    }

    #[test]
    fn tests_do_not_count() {
        let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", "fn a() {}\n".repeat(900));
        assert_eq!(sizes(&tests), []);
    }

    #[test]
    fn long_functions_are_told() {
        let body = |lines: usize| format!("fn a() {{\n{}}}\n", "b();\n".repeat(lines));
        assert_eq!(sizes(&body(68)), []);
        assert_eq!(sizes(&body(69)), [Severity::Fault]);
    }

    #[test]
    fn functions_are_measured_from_name_to_brace() {
        let code = "trait T { fn no(&self); }\npub fn a<const N: usize>(\n x: [u8; N],\n) -> fn(u8) {\n if x { y }\n}\n";
        let found = functions(code);
        assert_eq!(found.len(), 1);
        assert_eq!((found[0].name.as_str(), found[0].line, found[0].lines), ("a", 2, 5));
    }
}
