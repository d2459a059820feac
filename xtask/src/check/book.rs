//! Builds the documentation with mdBook and checks the links in the generated HTML.
//!
//! The pages are written to be read in a repository browser, so their links are relative file
//! paths, and some chapters live outside `docs`. mdBook calls [`preprocess`], which assigns those
//! chapters a path in the book and rewrites the links to match.

use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::{fs, io};
use xtask::{Result, shell};

/// The output directory. Must match `build-dir` in book.toml.
pub(super) const OUTPUT: &str = "target/book";

const SUMMARY: &str = "docs/SUMMARY.md";

/// The address of `cargo playground`. In the book, links to it lead to the static playground.
const LOCAL_PLAYGROUND: &str = "http://127.0.0.1:2390/";
/// The static playground's page within the book. `cargo xtask playground` writes it.
pub(super) const PLAYGROUND: &str = "playground/index.html";

/// Builds the book. Fails if a link or an include is broken, or a page is missing from the table of
/// contents.
pub(crate) fn build() -> Result {
    shell::output("mdbook --version")
        .map_err(|_| "mdbook not found in PATH; install mdbook 0.5")?;
    shell::run(&[], "mdbook build")?;
    let output = shell::root().join(OUTPUT);
    let mut pages = BTreeMap::new();
    for path in files(&output, ".", "html")? {
        let html = fs::read_to_string(output.join(&path))?;
        pages.insert(path, html);
    }
    let mut problems = broken_links(&pages, &|path| output.join(path).is_file());
    let sources = files(shell::root(), "docs", "md")?;
    problems.extend(unlisted(&shell::read(SUMMARY)?, &sources));
    for page in &sources {
        problems.extend(broken_includes(page, &shell::read(page)?, &|path| shell::read(path).ok()));
    }
    if !problems.is_empty() {
        return Err(problems.join("\n").into());
    }
    println!("book: built {} pages in {OUTPUT}, no broken links", pages.len());
    Ok(())
}

/// Implements the mdBook preprocessor protocol. mdBook first invokes the preprocessor with
/// `supports RENDERER`. It then invokes it again with `[context, book]` on stdin, and reads the
/// modified book from stdout.
pub(crate) fn preprocess(args: &[&str]) -> Result {
    if let ["supports", _] = args {
        return Ok(());
    }
    let mut input: Value = serde_json::from_reader(io::stdin().lock())?;
    let book = input.get_mut(1).ok_or("invalid preprocessor input: expected `[context, book]`")?;
    let repository = Repository {
        chapters: chapters(&shell::read(SUMMARY)?),
        exists: &|path| shell::root().join(path).exists(),
    };
    repository.adapt_items(
        book.get_mut("items").ok_or("unsupported book format: mdBook 0.5 is required")?,
    );
    Ok(serde_json::to_writer(io::stdout().lock(), book)?)
}

/// Recursively lists the files under `folder` with the given extension. The paths are sorted and
/// relative to `root`.
pub(super) fn files(root: &Path, folder: &str, extension: &str) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root.join(folder))? {
        let entry = entry?;
        let path = normalize(&format!("{folder}/{}", entry.file_name().display()));
        if entry.file_type()?.is_dir() {
            found.extend(files(root, &path, extension)?);
        } else if Path::new(&path).extension().is_some_and(|it| it == extension) {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the files listed in the table of contents, relative to the repository root.
fn chapters(summary: &str) -> BTreeSet<String> {
    let links = summary.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    links.filter(|link| !link.is_empty()).map(|link| resolve(SUMMARY, link)).collect()
}

fn unlisted(summary: &str, pages: &[String]) -> Vec<String> {
    let listed = chapters(summary);
    let missing = pages.iter().filter(|page| *page != SUMMARY && !listed.contains(*page));
    missing.map(|page| format!("{page} is missing from {SUMMARY}")).collect()
}

/// Checks each `{{#include FILE:ANCHOR}}` on a page, because mdBook silently includes nothing if the
/// anchor is missing. The page must also link to the file, since a repository browser does not
/// expand includes.
fn broken_includes(page: &str, text: &str, read: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
    let includes = text.split("{{#include ").skip(1).filter_map(|rest| rest.split("}}").next());
    let check = |include: &str| {
        let (path, anchor) = include.split_once(':').unwrap_or((include, ""));
        let has = |code: &str, marker| code.contains(&format!("{marker}: {anchor}\n"));
        let is_anchored = |code: &str| has(code, "ANCHOR") && has(code, "ANCHOR_END");
        let problem = match read(&resolve(page, path)) {
            None => "the file does not exist",
            Some(code) if !anchor.is_empty() && !is_anchored(&code) => "the anchor does not exist",
            Some(_) if !text.contains(&format!("]({path})")) => "the page must link to the file",
            Some(_) => return None,
        };
        Some(format!("{page}: cannot include `{include}`: {problem}"))
    };
    includes.filter_map(check).collect()
}

/// The possible link targets. All paths are relative to the repository root.
struct Repository<'a> {
    chapters: BTreeSet<String>,
    exists: &'a dyn Fn(&str) -> bool,
}

impl Repository<'_> {
    fn adapt_items(&self, items: &mut Value) {
        let items = items.as_array_mut().into_iter().flatten();
        for chapter in items.filter_map(|item| item.get_mut("Chapter")?.as_object_mut()) {
            // Draft chapters, which have a title but no page, have no path.
            if let Some(path) = chapter.get("path").and_then(Value::as_str) {
                let file = resolve(SUMMARY, path);
                let text = chapter.get("content").and_then(Value::as_str).unwrap_or_default();
                chapter.insert("content".into(), self.adapt_links(&file, text).into());
                chapter.insert("path".into(), book_path(&file).into());
            }
            if let Some(children) = chapter.get_mut("sub_items") {
                self.adapt_items(children);
            }
        }
    }

    /// Rewrites each `[label](link)` that is not in a code span or a code block.
    fn adapt_links(&self, file: &str, mut text: &str) -> String {
        let mut adapted = String::new();
        // Offsets of the unclosed opening brackets in `adapted`.
        let mut brackets = Vec::new();
        while let Some(first) = text.chars().next() {
            let mut length = first.len_utf8();
            match first {
                '`' => length = code_length(text),
                '[' => brackets.push(adapted.len()),
                ']' => {
                    let link = text.strip_prefix("](").and_then(|rest| rest.split_once(')'));
                    if let Some((start, (link, rest))) = brackets.pop().zip(link) {
                        let label = adapted.split_off(start + 1);
                        adapted.pop();
                        adapted += &self.adapt_link(file, &label, link);
                        text = rest;
                        continue;
                    }
                }
                _ => {}
            }
            let (copied, rest) = text.split_at(length);
            adapted += copied;
            text = rest;
        }
        adapted
    }

    /// Rewrites a single link. If the target is not part of the book, the link is replaced by the
    /// target's path as inline code. Broken links are left unchanged so that [`build`] reports
    /// them.
    fn adapt_link(&self, file: &str, label: &str, link: &str) -> String {
        let (path, fragment) = link.split_at(link.find('#').unwrap_or(link.len()));
        let up = "../".repeat(book_path(file).matches('/').count());
        if path == LOCAL_PLAYGROUND {
            return format!("[{label}]({up}{PLAYGROUND}{fragment})");
        }
        let mut target = resolve(file, path);
        if path.is_empty() || is_external(link) || !(self.exists)(&target) {
            return format!("[{label}]({link})");
        }
        let index = format!("{target}/README.md");
        if self.chapters.contains(&index) {
            target = index;
        }
        let is_asset = target.starts_with("docs/") && Path::new(&target).extension().is_some();
        if is_asset || self.chapters.contains(&target) {
            format!("[{label}]({up}{}{fragment})", book_path(&target))
        } else if Path::new(label.trim_matches('`')).file_name() == Path::new(&target).file_name() {
            format!("`{target}`")
        } else {
            format!("{label} (`{target}`)")
        }
    }
}

/// Returns the length of the code span or block at the start of `text`, including the closing
/// backticks.
fn code_length(text: &str) -> usize {
    let rest = text.trim_start_matches('`');
    let ticks = text.len() - rest.len();
    ticks + rest.find(&"`".repeat(ticks)).map_or(0, |end| end + ticks)
}

/// Maps a repository path to the corresponding path in the book.
fn book_path(file: &str) -> String {
    let path = file.strip_prefix("docs/").map_or(format!("repository/{file}"), String::from);
    path.strip_suffix("README.md").map_or(path.clone(), |folder| format!("{folder}index.md"))
}

fn is_external(link: &str) -> bool {
    link.contains("://") || link.starts_with("mailto:")
}

/// Resolves a link relative to the file that contains it.
fn resolve(file: &str, link: &str) -> String {
    normalize(&format!("{file}/../{link}"))
}

/// Removes `.` and `..` components. A path that escapes the root keeps its leading `..`.
fn normalize(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." && parts.last().is_some_and(|last| *last != "..") {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    parts.join("/")
}

/// Returns an error message for each broken link, anchor or image. `pages` maps paths to HTML, and
/// `exists` checks whether any other file exists.
fn broken_links(pages: &BTreeMap<String, String>, exists: &dyn Fn(&str) -> bool) -> Vec<String> {
    let mut broken = Vec::new();
    for (page, html) in pages {
        let links = attributes(html, " href=\"").chain(attributes(html, " src=\""));
        for link in links.filter(|link| !is_external(link)) {
            let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() { page.clone() } else { resolve(page, path) };
            let works = match pages.get(&target) {
                // It is built separately, and its own tests check the lessons that are linked.
                _ if target == PLAYGROUND => true,
                Some(html) => anchor.is_empty() || html.contains(&format!(" id=\"{anchor}\"")),
                None => !target.starts_with("..") && exists(&target),
            };
            if !works {
                broken.push(format!("{OUTPUT}/{page}: `{link}` does not exist"));
            }
        }
    }
    broken
}

/// Returns the values of the HTML attributes that begin with `start`, such as ` href="`.
fn attributes<'a>(html: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    let tags = html.split('<').filter_map(|rest| rest.split('>').next());
    tags.filter_map(move |tag| tag.split_once(start)?.1.split('"').next())
}

#[cfg(test)]
mod tests {
    use super::{Repository, broken_includes, broken_links, chapters, unlisted};
    use serde_json::json;

    const SUMMARY: &str =
        "[A](README.md)\n- [B]()\n  - [C](tour/README.md)\n- [D](../SECURITY.md)\n- [E](a/b.md)";

    fn repository() -> Repository<'static> {
        Repository { chapters: chapters(SUMMARY), exists: &|path| !path.contains("missing") }
    }

    #[test]
    fn links_are_rewritten_to_book_paths() {
        let adapt = |text| repository().adapt_links("docs/a/b.md", text);
        assert_eq!(adapt("[x](http://127.0.0.1:2390/#y)"), "[x](../playground/index.html#y)");
        assert_eq!(adapt("[x](../../SECURITY.md#y)"), "[x](../repository/SECURITY.md#y)");
        assert_eq!(adapt("[`x`\ny](../README.md)"), "[`x`\ny](../index.md)");
        assert_eq!(adapt("[x](../tour/)"), "[x](../tour/index.md)");
        assert_eq!(adapt("![x [1]](c.svg)"), "![x [1]](../a/c.svg)");
    }

    #[test]
    fn links_to_source_files_become_code() {
        let adapt = |text| repository().adapt_links("docs/a/b.md", text);
        assert_eq!(adapt("[`kv/a.rs`](../../crates/kv/src/a.rs):"), "`crates/kv/src/a.rs`:");
        assert_eq!(adapt("a [unit](../../deploy/a.service)"), "a unit (`deploy/a.service`)");
    }

    #[test]
    fn code_spans_and_external_links_are_unchanged() {
        for text in [
            "`[x](../README.md)` ``a ` [x](../README.md)``",
            "```text\n` [x](../README.md)\n```",
            "[x](#y) [x](https://example.com) [x](../../missing.rs) [é] (z) ] `",
        ] {
            assert_eq!(repository().adapt_links("docs/a/b.md", text), text);
        }
    }

    #[test]
    fn a_chapter_outside_docs_moves_into_the_book() {
        let book = |path, content| {
            let chapter = json!({"Chapter": {"path": path, "content": content}});
            json!([{"PartTitle": "A"}, {"Chapter": {"path": null, "sub_items": [chapter]}}])
        };
        let mut items = book("../SECURITY.md", "[x](docs/a/b.md)");
        repository().adapt_items(&mut items);
        assert_eq!(items, book("repository/SECURITY.md", "[x](../a/b.md)"));
    }

    #[test]
    fn a_page_must_be_in_the_summary() {
        let pages = ["docs/SUMMARY.md", "docs/a/b.md", "docs/a/c.md"].map(String::from);
        assert_eq!(unlisted(SUMMARY, &pages), ["docs/a/c.md is missing from docs/SUMMARY.md"]);
    }

    #[test]
    fn an_include_needs_its_file_its_anchor_and_a_link() {
        let code = "// ANCHOR: whole\n// ANCHOR_END: whole\n// ANCHOR: open\n";
        let read = |path: &str| (path == "a.go").then(|| code.to_string());
        for (text, count) in [
            ("[a](../a.go) {{#include ../a.go}} {{#include ../a.go:whole}}", 0),
            ("[a](../a.go) {{#include ../a.go:who}} {{#include ../a.go:open}}", 2),
            ("[b](../b.go) {{#include ../b.go}}", 1),
            ("{{#include ../a.go:whole}}", 1),
        ] {
            assert_eq!(broken_includes("docs/page.md", text, &read).len(), count, "{text}");
        }
    }

    #[test]
    fn broken_links_anchors_and_images_are_found() {
        let count = |html: &str| {
            let pages = [("a/b.html", html), ("c.html", r#"<h1 id="d">"#)];
            let pages = pages.map(|(path, html)| (path.into(), html.into())).into();
            broken_links(&pages, &|path| path.ends_with("e.svg")).len()
        };
        assert_eq!(count(r#"<a href="../c.html#d"> href="x" <img src="e.svg">"#), 0);
        assert_eq!(count(r#"<a href="https://example.com/x">"#), 0);
        assert_eq!(count(r##"<a href="c.html"><a href="../c.html#x"><a href="#d">"##), 3);
        assert_eq!(count(r#"<img src="f.svg"><img src="../../e.svg">"#), 2);
    }
}
