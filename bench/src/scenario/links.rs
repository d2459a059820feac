//! What do far and narrow links and slow disks do to three members, beside etcd?
//!
//! The scenes are those of the tests in `crates/cli/tests/links`, on a network and disks made there. Here is only what
//! they need: the two programs, and the words for them.

use crate::Outcome;
use crate::options::Options;
use crate::peers::prepare;
use crate::shell::Program;

const HELP: &str = "\
Usage: bench links [SCENE,...] [--of MAKE,...] [--trimaran PROGRAM] [--etcd PROGRAM]

  SCENE   narrow, narrow-stall, thin-stall, lost-200, lost-500, lost-1000, lost-1500, jump, bytes-2,
          bytes-100, bytes-300, reads-30, reads-100, reads-300, reads-500, reads-jitter, catch-up,
          catch-up-load, forgotten, cut, hung-disk (all)
  --of    raft, paxos, zab, etcd (raft,etcd)

It needs root, or user namespaces that may open /dev/net/tun.
";

/// What was asked for.
#[derive(Debug, PartialEq)]
struct Asked {
    scenes: String,
    makes: String,
    programs: Vec<String>,
}

impl Asked {
    fn parse(words: &[&str]) -> Result<Self, String> {
        let mut asked = Self { scenes: "all".into(), makes: "raft,etcd".into(), programs: vec![] };
        let mut words = words.iter().map(ToString::to_string);
        while let Some(word) = words.next() {
            if !word.starts_with('-') {
                asked.scenes = word;
                continue;
            }
            let value = words.next().ok_or_else(|| format!("{word} needs a value\n\n{HELP}"))?;
            match word.as_str() {
                "--of" => asked.makes = value,
                "--trimaran" | "--etcd" => asked.programs.extend([word, value]),
                _ => return Err(format!("what is {word}?\n\n{HELP}")),
            }
        }
        Ok(asked)
    }
}

pub(crate) fn run(words: &[&str]) -> Outcome {
    let asked = Asked::parse(words)?;
    let programs: Vec<&str> = asked.programs.iter().map(String::as_str).collect();
    let place = prepare(&Options::parse(&programs)?)?;
    let path = |path: &std::path::Path| {
        std::path::absolute(path)
            .map(|path| path.display().to_string())
            .map_err(|why| why.to_string())
    };
    let (trimaran, etcd) = (path(&place.trimaran)?, path(&place.etcd)?);
    let what = format!("{} {}", asked.scenes, asked.makes);
    let env =
        [("TRIMARAN_LINKS", &*what), ("TRIMARAN_PROGRAM", &trimaran), ("TRIMARAN_ETCD", &etcd)];
    let test = "cargo test --locked -p cli --test links figures -- --exact --nocapture";
    Program { env: &env, words: &test.split(' ').collect::<Vec<_>>() }.run()
}

#[cfg(test)]
mod tests {
    use super::Asked;

    #[test]
    fn what_is_asked_is_understood() {
        let asked =
            Asked::parse(&["cut,reads", "--of", "zab", "--etcd", "x"]).expect("it is clear");
        let programs = ["--etcd", "x"].map(String::from).into();
        assert_eq!(asked, Asked { scenes: "cut,reads".into(), makes: "zab".into(), programs });
        for words in [&["--of"][..], &["--fast", "1"]] {
            assert!(Asked::parse(words).is_err_and(|why| why.contains("Usage:")), "{words:?}");
        }
    }
}
