//! Parses the scripts of examples.
//!
//! `$ WORDS` is an example, which is passed to the client as arguments. Use `'…'` to quote an
//! argument. Leading words such as `ETCDCTL_X=1` set environment variables. A line that starts with
//! `<` is written to the example's stdin, and a line that starts with `!` is a command that runs
//! concurrently.
//!
//! The following marks may precede the words:
//!
//! - `[lines=3]`: stop the command after three lines of output.
//! - `[sorted]`: the lines may be in any order.
//! - `[took]`, `[sizes]`, `[perf]`, `[hash]`: see `mask.rs`.
//! - `[formats]`: run the example once for each output format, whose name replaces `FORMAT`.
//! - `[new]`: etcdctl 3.5 behaves differently from 3.7.
//! - `[learn]`: the example creates a member or a lease.

/// A parsed example.
#[derive(Clone, Debug, Default)]
pub(crate) struct Example {
    /// The example's line in the script, without its marks.
    pub(crate) line: String,
    pub(crate) words: Vec<String>,
    pub(crate) marks: Vec<String>,
    pub(crate) input: Vec<String>,
    pub(crate) meanwhile: Vec<Vec<String>>,
}

impl Example {
    pub(crate) fn marked(&self, mark: &str) -> bool {
        self.marks.iter().any(|it| it == mark)
    }

    /// Returns the number of output lines after which to stop a command that does not exit on its
    /// own.
    pub(crate) fn lines(&self) -> Option<usize> {
        let count = self.marks.iter().find_map(|mark| mark.strip_prefix("lines="))?;
        Some(count.parse().expect("a number of lines"))
    }
}

pub(crate) fn parse(text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for line in text.lines() {
        let (sign, rest) = line.split_at(line.len().min(1));
        let rest = rest.strip_prefix(' ').unwrap_or(rest);
        let last = examples.last_mut();
        match sign {
            "$" => examples.push(example(rest)),
            "<" => last.expect("a preceding example").input.push(rest.to_owned()),
            "!" => last.expect("a preceding example").meanwhile.push(split(rest)),
            "" | "#" => (),
            _ => panic!("no example: {line:?}"),
        }
    }
    examples.into_iter().flat_map(in_formats).collect()
}

fn in_formats(example: Example) -> Vec<Example> {
    let in_format = |format: &str| {
        let line = example.line.replace("FORMAT", format);
        Example { words: split(&line), line, ..example.clone() }
    };
    match example.marked("formats") {
        true => ["simple", "json", "protobuf", "fields", "table"].map(in_format).into(),
        false => vec![example],
    }
}

fn example(mut line: &str) -> Example {
    let mut marks = Vec::new();
    while let Some((mark, rest)) = line.strip_prefix('[').and_then(|it| it.split_once("] ")) {
        marks.push(mark.to_owned());
        line = rest;
    }
    Example { line: line.to_owned(), words: split(line), marks, ..Example::default() }
}

fn split(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut begun = false;
    let mut quoted = false;
    for sign in line.chars() {
        match sign {
            '\'' => (quoted, begun) = (!quoted, true),
            ' ' if !quoted => {
                if std::mem::take(&mut begun) {
                    words.push(std::mem::take(&mut word));
                }
            }
            sign => {
                word.push(sign);
                begun = true;
            }
        }
    }
    if begun {
        words.push(word);
    }
    words
}

#[test]
fn script_is_parsed_into_commands_marks_and_input() {
    let text = "# put\n$ put k 'a b' ''\n\n$ [lines=2] [sorted] watch -i\n< watch k\n! put k v\n";
    let examples = parse(text);
    let [put, watch] = examples.as_slice() else { panic!("two examples: {examples:?}") };
    assert_eq!(
        (put.line.as_str(), put.words.as_slice()),
        ("put k 'a b' ''", &["put", "k", "a b", ""].map(String::from)[..])
    );
    assert_eq!(
        (watch.lines(), watch.marked("sorted"), watch.marked("took")),
        (Some(2), true, false)
    );
    assert_eq!((watch.input.len(), watch.meanwhile.len()), (1, 1));
}
