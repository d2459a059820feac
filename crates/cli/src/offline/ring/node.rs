//! Parses the node arguments of `sim ring`.

use placement::place::WEIGHT_MAX;

/// A node specification of the form `NAME[@ZONE][:WEIGHT]`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Spec {
    pub(super) name: String,
    pub(super) zone: String,
    pub(super) weight: u32,
}

impl Spec {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let (place, weight) = match text.rsplit_once(':') {
            Some((place, weight)) => (place, weight.parse().ok()),
            None => (text, Some(1)),
        };
        let (name, zone) = place.split_once('@').unwrap_or((place, place));
        let weight = weight.filter(|weight| (1..=WEIGHT_MAX).contains(weight));
        match weight {
            Some(weight) if !name.is_empty() && !zone.is_empty() => {
                Ok(Self { name: name.into(), zone: zone.into(), weight })
            }
            _ => Err(format!(
                "expected NAME, NAME@ZONE or NAME@ZONE:WEIGHT with a weight of 1 to {WEIGHT_MAX}, for \
                 example n1@east:2"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_spec_defaults_to_its_own_zone_and_weight_one() {
        let spec = |name: &str, zone: &str, weight| {
            Ok(Spec { name: name.into(), zone: zone.into(), weight })
        };
        assert_eq!(Spec::parse("n1"), spec("n1", "n1", 1));
        assert_eq!(Spec::parse("n1@a"), spec("n1", "a", 1));
        assert_eq!(Spec::parse("n1@a:3"), spec("n1", "a", 3));
        assert_eq!(Spec::parse("n1:2"), spec("n1", "n1", 2));
        for wrong in ["", "@a", "n1@", "n1:0", "n1:x", "n1:10001"] {
            assert!(Spec::parse(wrong).is_err_and(|why| why.contains("n1@east:2")), "{wrong}");
        }
    }
}
