//! Annotates the output of a read with its consistency level and maximum staleness.

use super::etcdctl::fields::field;
use super::object::Object;
use client::Served;

/// Formats the note that is printed to stderr in the simple format.
pub(crate) fn note(served: &Served) -> String {
    let age = age_ms(served).map_or("of unknown age".into(), |ms| format!("at most {ms} ms old"));
    format!("served as {} by {}, {age}", served.level, served.endpoint)
}

/// Adds the level and age to a JSON object. An unknown age is `null`.
pub(super) fn json(object: Object, served: Option<&Served>) -> Object {
    let Some(served) = served else { return object };
    object.with("consistency", served.level.to_string()).with("age_ms", age_ms(served))
}

/// Appends the level and age in the fields format. An unknown age is omitted.
pub(super) fn fields(mut out: Vec<u8>, served: Option<&Served>) -> Vec<u8> {
    let mut more = String::new();
    if let Some(served) = served {
        field(&mut more, "Consistency", format!("\"{}\"", served.level));
        age_ms(served).into_iter().for_each(|ms| field(&mut more, "AgeMs", ms));
    }
    out.extend(more.into_bytes());
    out
}

fn age_ms(served: &Served) -> Option<u64> {
    served.age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}
