//! Helpers for building JSON text and reading JSON arrays.

use serde_json::Value;

pub fn string(text: &str) -> String {
    Value::from(text).to_string()
}

pub fn push_string(json: &mut String, text: &str) {
    json.push_str(&string(text));
}

/// Joins already serialized JSON values into a JSON array.
pub fn array<'a>(values: impl Iterator<Item = &'a str>) -> String {
    let mut array = String::from("[");
    for value in values {
        if array.len() > 1 {
            array.push(',');
        }
        array.push_str(value);
    }
    array.push(']');
    array
}

/// Returns the array stored under `key` in a JSON object, or an empty slice if there is no such key.
pub fn rows<'a>(value: &'a Value, key: &str) -> &'a [Value] {
    value[key].as_array().map_or(&[], Vec::as_slice)
}

/// Shortens a list until its JSON text fits into `max_bytes`.
pub fn truncate(list: &mut Vec<Value>, max_bytes: usize) {
    let mut bytes = 0;
    let fitting = list.iter().take_while(|element| {
        bytes += element.to_string().len() + 1;
        bytes <= max_bytes
    });
    list.truncate(fitting.count());
}

pub fn merge(mut object: Value, more: Value) -> Value {
    if let (Value::Object(object), Value::Object(more)) = (&mut object, more) {
        object.extend(more);
    }
    object
}
