//! Building a JSON object from the `-f` and `-F` of `troupe api`.

use client::internals::api_parameters::insert;
use serde_json::{Map, Value};

#[test]
fn keys_nest_and_never_overwrite() {
    let mut object = Map::new();
    for names in [&["a"][..], &["b", "c"], &["d", ""], &["d", ""]] {
        insert(&mut object, names, Some(1.into())).unwrap();
    }
    insert(&mut object, &["e", ""], None).unwrap();
    assert_eq!(Value::Object(object.clone()).to_string(), r#"{"a":1,"b":{"c":1},"d":[1,1],"e":[]}"#);
    for names in [&["a"][..], &["a", "b"], &["b", ""], &["f", "", "g"], &[""]] {
        assert_eq!(insert(&mut object, names, Some(2.into())), None, "{names:?}");
    }
}
