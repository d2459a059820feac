//! Parses `--quorums` and `--votes`.

use config::QuorumSpec;

/// Parses `4/2` and `n1=2,n3=1`; `None` if neither is given.
pub(crate) fn read(
    thresholds: Option<&str>,
    votes: Option<&str>,
) -> Result<Option<QuorumSpec>, String> {
    if thresholds.is_none() && votes.is_none() {
        return Ok(None);
    }
    let (claim, commit) = thresholds.map(both).transpose()?.unzip();
    let votes = votes.map_or_else(|| Ok(Vec::new()), |text| text.split(',').map(vote).collect());
    Ok(Some(QuorumSpec { claim, commit, votes: votes? }))
}

fn both(text: &str) -> Result<(u32, u32), String> {
    let parts = text.split_once('/').map(|(elect, commit)| (elect.parse(), commit.parse()));
    match parts {
        Some((Ok(elect), Ok(commit))) => Ok((elect, commit)),
        _ => Err(format!(
            "--quorums is {text:?}; expected ELECT/COMMIT, for example 4/2: four votes elect a leader and two \
             commit a write"
        )),
    }
}

fn vote(text: &str) -> Result<(String, u32), String> {
    let parts = text.trim().split_once('=').map(|(name, weight)| (name, weight.parse()));
    match parts {
        Some((name, Ok(weight))) => Ok((name.to_owned(), weight)),
        _ => Err(format!("--votes: {text:?} is not NAME=NUMBER, for example n1=2")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorums_and_votes_are_parsed() {
        assert_eq!(read(None, None), Ok(None));
        let spec = |claim, commit, votes| Ok(Some(QuorumSpec { claim, commit, votes }));
        assert_eq!(read(Some("4/2"), None), spec(Some(4), Some(2), vec![]));
        let votes = vec![("n1".to_owned(), 2), ("n2".to_owned(), 1)];
        assert_eq!(read(None, Some("n1=2, n2=1")), spec(None, None, votes));
    }

    #[test]
    fn invalid_quorums_or_votes_error_shows_an_example() {
        for text in ["4", "4/", "a/b", "4/-1", ""] {
            assert!(read(Some(text), None).is_err_and(|why| why.contains("4/2")), "{text}");
        }
        for text in ["n1", "n1=x", "=", ""] {
            assert!(read(None, Some(text)).is_err_and(|why| why.contains("n1=2")), "{text}");
        }
    }
}
