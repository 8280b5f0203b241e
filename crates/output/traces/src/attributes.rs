//! Builds lists of attributes.

use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, KeyValue};

#[derive(Debug, Default)]
pub(crate) struct Attributes(pub(crate) Vec<KeyValue>);

impl Attributes {
    /// Leaves out an empty text, because the state uses it for a value that is not known.
    pub(crate) fn text(&mut self, key: &str, text: &str) {
        if !text.is_empty() {
            self.add(key, Value::StringValue(text.to_owned()));
        }
    }

    pub(crate) fn number(&mut self, key: &str, number: impl TryInto<i64>) {
        self.add(key, Value::IntValue(number.try_into().unwrap_or(i64::MAX)));
    }

    pub(crate) fn flag(&mut self, key: &str) {
        self.add(key, Value::BoolValue(true));
    }

    /// Replaces an earlier value, because OTLP allows each key only once.
    fn add(&mut self, key: &str, value: Value) {
        self.0.retain(|earlier| earlier.key != key);
        let value = Some(AnyValue { value: Some(value) });
        self.0.push(KeyValue { key: key.to_owned(), value, ..KeyValue::default() });
    }
}
