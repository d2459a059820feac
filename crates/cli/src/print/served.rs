//! Adds to the output of a read which consistency level it got, and how old its data may be.

use super::etcdctl::fields::field;
use super::object::Object;
use client::Served;

/// The line for stderr in the simple format.
pub(crate) fn note(served: &Served) -> String {
    let age = age_ms(served).map_or("of unknown age".into(), |ms| format!("at most {ms} ms old"));
    format!("served as {} by {}, {age}", served.level, served.endpoint)
}

/// An unknown age is `null`.
pub(super) fn json(object: Object, served: Option<&Served>) -> Object {
    let Some(served) = served else { return object };
    object.with("consistency", served.level.to_string()).with("age_ms", age_ms(served))
}

/// An unknown age is left out.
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
