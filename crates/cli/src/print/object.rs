//! Builds JSON the way Go does: fields keep their order, bytes are base64-encoded, and empty
//! `omitempty` fields are omitted.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// A JSON value that, unlike `serde_json::Value`, preserves the order of object fields.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Json {
    Scalar(Value),
    List(Vec<Json>),
    Object(Object),
}

/// A JSON object with ordered fields.
#[derive(Default)]
pub(super) struct Object(Vec<(String, Json)>);

impl Object {
    /// Adds a field.
    pub(super) fn with(mut self, name: &str, value: impl Into<Json>) -> Self {
        self.0.push((name.to_owned(), value.into()));
        self
    }

    /// Adds a field unless it is null, false, zero, an empty string or an empty list.
    pub(super) fn omit_empty(self, name: &str, value: impl Into<Json>) -> Self {
        match value.into() {
            Json::Scalar(it) if it.is_null() || it == false || it == 0 || it == "" => self,
            Json::List(list) if list.is_empty() => self,
            value => self.with(name, value),
        }
    }

    pub(super) fn line(self) -> Vec<u8> {
        Json::Object(self).line()
    }
}

impl Serialize for Object {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

impl Json {
    pub(super) fn list<T: Into<Self>>(values: impl IntoIterator<Item = T>) -> Self {
        Self::List(values.into_iter().map(Into::into).collect())
    }

    /// Serializes the value as a single line. Like Go, escapes characters that are special in HTML
    /// and JavaScript.
    pub(super) fn line(&self) -> Vec<u8> {
        let mut text = serde_json::to_string(self).expect("all keys are strings");
        for special in ['<', '>', '&', '\u{2028}', '\u{2029}'] {
            text = text.replace(special, &format!("\\u{:04x}", u32::from(special)));
        }
        (text + "\n").into_bytes()
    }
}

macro_rules! from_scalar {
    ($($scalar:ty),*) => {$(
        impl From<$scalar> for Json {
            fn from(value: $scalar) -> Self {
                Self::Scalar(serde_json::json!(value))
            }
        }
    )*};
}
from_scalar!(bool, i32, i64, u32, u64, usize, &str, String, &String);

impl From<&Bytes> for Json {
    fn from(bytes: &Bytes) -> Self {
        BASE64_STANDARD.encode(bytes).into()
    }
}

impl From<Object> for Json {
    fn from(object: Object) -> Self {
        Self::Object(object)
    }
}

impl<T: Into<Self>> From<Option<T>> for Json {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Scalar(Value::Null), Into::into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_object_encoding_matches_go() {
        let object = Object::default()
            .with("z", "a\"b\\\n<\u{1}ü")
            .omit_empty("zero", 0)
            .omit_empty("bytes", &Bytes::from("fo"))
            .omit_empty("none", Json::list([""; 0]))
            .omit_empty("object", Object::default())
            .with("a", false);
        let expected = r#"{"z":"a\"b\\\n\u003c\u0001ü","bytes":"Zm8=","object":{},"a":false}"#;
        assert_eq!(String::from_utf8(object.line()).unwrap(), format!("{expected}\n"));
    }
}
