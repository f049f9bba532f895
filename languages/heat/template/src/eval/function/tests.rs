//! Checks that each intrinsic function returns the same results as in Heat.

use anneal_definition::Limits;
use anneal_definition::value::Value;
use serde_json::{Value as Json, json};

use super::{Function, apply, suggest_for_typo};

fn eval(name: &str, arguments: Json) -> Result<Json, String> {
    let function = Function::from_name(name).expect("function should exist");
    apply(function, Value::from_json(&arguments), &Limits::default()).map(|value| value.to_json())
}

#[test]
fn str_replace_prefers_longest_placeholder_and_does_not_rescan() {
    let arguments = json!({"template": "$ab $a $n $m", "params": {"$a": "$ab", "$ab": "X", "$n": 1.0, "$m": {"b": [true], "a": 1}}});
    assert_eq!(
        eval("str_replace", arguments).unwrap(),
        json!(r#"X $ab 1.0 {"a": 1, "b": [true]}"#)
    );
    assert_eq!(
        eval(
            "str_replace",
            json!({"template": "[x]", "params": {"x": null}})
        )
        .unwrap(),
        json!("[]")
    );
    assert!(eval("str_replace", json!({"template": "x", "param": {}})).is_err());
}

#[test]
fn strict_rejects_unused_keys_and_vstrict_rejects_empty_values() {
    let unused = json!({"template": "a", "params": {"a": "1", "b": "2"}});
    assert_eq!(
        eval("str_replace_strict", unused).unwrap_err(),
        "placeholders not found in the template: \"b\""
    );
    let empty = json!({"template": "a", "params": {"a": ""}});
    assert_eq!(
        eval("str_replace_strict", empty.clone()).unwrap(),
        json!("")
    );
    assert_eq!(
        eval("str_replace_vstrict", empty).unwrap_err(),
        "the value of \"a\" is empty"
    );
}

#[test]
fn str_replace_limits_result_size() {
    let big = "x".repeat(1 << 13);
    let arguments = json!({"template": big, "params": {"x": big}});
    let error = eval("str_replace", arguments).unwrap_err();
    assert_eq!(
        error,
        "the result is 67108864 bytes long, which exceeds the limit of 16777216"
    );
}

#[test]
fn list_join_accepts_null_and_json_but_rejects_numbers() {
    let arguments = json!(["-", ["a", null, {"k": 1}], null, ["b"]]);
    assert_eq!(
        eval("list_join", arguments).unwrap(),
        json!(r#"a--{"k": 1}-b"#)
    );
    assert!(
        eval("list_join", json!([",", [1]]))
            .unwrap_err()
            .contains("quote the item")
    );
    assert_eq!(
        eval("list_join", json!([",", "", ["a"]])).unwrap(),
        json!("a")
    );
    assert!(eval("list_join", json!([",", "a"])).is_err());
    assert!(eval("list_join", json!([","])).is_err());
}

#[test]
fn str_split_returns_list_or_indexed_item() {
    assert_eq!(
        eval("str_split", json!([",", "a,b"])).unwrap(),
        json!(["a", "b"])
    );
    assert_eq!(
        eval("str_split", json!([",", "a,b", 1])).unwrap(),
        json!("b")
    );
    assert_eq!(
        eval("str_split", json!([",", "a,b", "-2"])).unwrap(),
        json!("a")
    );
    assert_eq!(eval("str_split", json!([",", null])).unwrap(), Json::Null);
    assert_eq!(
        eval("str_split", json!([",", "a,b", 2])).unwrap_err(),
        "the index must be between 0 and 1"
    );
}

#[test]
fn map_merge_prefers_later_maps() {
    assert_eq!(
        eval("map_merge", json!([{"a": 1, "b": 1}, null, {"b": 2}])).unwrap(),
        json!({"a": 1, "b": 2})
    );
    assert!(eval("map_merge", json!([1])).is_err());
}

#[test]
fn map_merge_preserves_sensitivity_per_key() {
    let secret = Value::from_json(&json!({"p": "x"})).marked(true);
    let merged = apply(
        Function::MapMerge,
        Value::List(vec![Value::from_json(&json!({"q": 1})), secret]),
        &Limits::default(),
    );
    let Ok(Value::Map(entries)) = merged else {
        panic!("expected a map")
    };
    assert_eq!(
        entries["p"].unmarked(),
        (&Value::Text("x".to_owned()), true)
    );
    assert!(!entries["q"].unmarked().1);
}

#[test]
fn map_replace_rejects_key_collision() {
    let arguments = json!([{"a": "x", "b": "y"}, {"keys": {"a": "c"}, "values": {"y": "z"}}]);
    assert_eq!(
        eval("map_replace", arguments).unwrap(),
        json!({"c": "x", "b": "z"})
    );
    assert!(
        eval(
            "map_replace",
            json!([{"a": 1, "b": 2}, {"keys": {"a": "b"}}])
        )
        .is_err()
    );
}

#[test]
fn list_functions_use_python_equality() {
    assert_eq!(
        eval("list_concat", json!([[1], null, [1, 2]])).unwrap(),
        json!([1, 1, 2])
    );
    assert_eq!(
        eval("list_concat_unique", json!([null, [1, 2], [1]])).unwrap(),
        json!([1, 2])
    );
    // A null as the first argument, as above, means "keep the first occurrence of a duplicate".
    // Early releases stored calls without that flag, and such calls must still keep the last
    // occurrence.
    assert_eq!(
        eval("list_concat_unique", json!([[1, 2], [1]])).unwrap(),
        json!([2, 1])
    );
    assert_eq!(eval("filter", json!([["a"], ""])).unwrap(), json!(""));
    assert_eq!(eval("filter", json!(["", ["a"]])).unwrap(), json!(["a"]));
    assert_eq!(
        eval("filter", json!([["a", 1], ["a", "b", 1.0, true]])).unwrap(),
        json!(["b"])
    );
    assert_eq!(eval("contains", json!([1.0, [1]])).unwrap(), json!(true));
    assert_eq!(
        eval("contains", json!(["bc", "abcd"])).unwrap(),
        json!(true)
    );
}

#[test]
fn repeat_expands_product_or_zips_without_permutations() {
    let product = json!({"template": {"%a%": "%b%-x"}, "for_each": {"%a%": ["1", "2"], "%b%": {"k": 0, "l": 0}}});
    let expanded = eval("repeat", product).unwrap();
    assert_eq!(
        expanded,
        json!([{"1": "k-x"}, {"1": "l-x"}, {"2": "k-x"}, {"2": "l-x"}])
    );
    let zip = json!({"template": "%a%%b%", "for_each": {"%a%": ["1", "2"], "%b%": ["x", "y"]}, "permutations": false});
    assert_eq!(eval("repeat", zip).unwrap(), json!(["1x", "2y"]));
    let uneven =
        json!({"template": "%a%", "for_each": {"%a%": ["1"], "%b%": []}, "permutations": false});
    assert!(eval("repeat", uneven).is_err());
    assert_eq!(
        eval(
            "repeat",
            json!({"template": "%a%", "for_each": {"%a%": null}})
        )
        .unwrap(),
        json!([])
    );
    assert_eq!(
        eval(
            "repeat",
            json!({"template": "%a%", "for_each": {"%a%": [80]}})
        )
        .unwrap(),
        json!([80])
    );
}

#[test]
fn repeat_limits_item_count() {
    let many: Vec<u32> = (0..1001).collect();
    let lists = json!({"a": many, "b": many});
    assert!(
        eval("repeat", json!({"template": "x", "for_each": lists}))
            .unwrap_err()
            .contains("more than 1000000")
    );
}

#[test]
fn digests_are_hexadecimal() {
    let md5 = eval("digest", json!(["MD5", "foo"])).unwrap();
    assert_eq!(md5, json!("acbd18db4cc2f85cedef654fccc4a4d8"));
    assert_eq!(
        eval("digest", json!(["sha512", ""]))
            .unwrap()
            .as_str()
            .unwrap()
            .len(),
        128
    );
    assert!(eval("digest", json!(["crc", "foo"])).is_err());
}

#[test]
fn urls_are_escaped_and_ipv6_hosts_bracketed() {
    let arguments = json!({
        "scheme": "http", "username": "u ser", "password": "p:w", "host": "::1", "port": 80,
        "path": "a b", "query": {"k y": "a/b"}, "fragment": "f"
    });
    assert_eq!(
        eval("make_url", arguments).unwrap(),
        json!("http://u%20ser:p%3Aw@[::1]:80/a%20b?k+y=a/b#f")
    );
    assert!(eval("make_url", json!({"port": 70000})).is_err());
}

#[test]
fn typo_suggestion_requires_close_match_with_underscore() {
    assert_eq!(suggest_for_typo("get_parm"), Some("get_param"));
    assert_eq!(suggest_for_typo("get_parma"), Some("get_param"));
    assert_eq!(suggest_for_typo("params"), None);
    assert_eq!(suggest_for_typo("get_parms"), Some("get_param"));
    assert_eq!(suggest_for_typo("get_param"), None);
    for user_key in [
        "cert_file",
        "key_file",
        "put_file",
        "get_time",
        "get_role",
        "host_join",
    ] {
        assert_eq!(suggest_for_typo(user_key), None, "{user_key}");
    }
}
