//! Checks that the code in the README matches the `hello` and `tour` examples, which are run by the
//! `cli` tests.

/// Strips imports and whitespace from `code`.
fn essence(code: &str) -> String {
    let lines = code.lines().filter(|line| !line.starts_with("use "));
    lines.flat_map(str::split_whitespace).collect()
}

#[test]
fn every_block_of_the_readme_is_in_an_example() {
    let examples =
        [include_str!("../../examples/hello.rs"), include_str!("../../examples/tour.rs")];
    let examples = essence(&examples.concat());
    let blocks = include_str!("../../README.md").split("```rust").skip(1);
    let blocks: Vec<_> =
        blocks.filter_map(|it| it.split_once('\n')?.1.split("```").next()).collect();
    assert!(blocks.len() > 1);
    for block in blocks {
        assert!(examples.contains(&essence(block)), "no example has this code:\n{block}");
    }
}
