//! `allowed_pattern` takes what Heat's takes, and no pattern can take long.

use std::collections::BTreeMap;

use anneal_template::{Files, Input, Limits, SourceText, compile};
use serde_json::json;

/// What is wrong with a value for a parameter of this pattern; empty if nothing is.
fn told(pattern: &str, value: &str) -> String {
    let template = json!({
        "heat_template_version": "2021-04-16",
        "parameters": {
            "password": {"type": "string", "constraints": [{"allowed_pattern": pattern}]},
        },
    });
    let parameters = BTreeMap::from([("password".to_owned(), json!(value))]);
    let compiled = compile(&Input {
        stack_name: "s",
        namespace: "default",
        template: SourceText {
            name: "t",
            text: &template.to_string(),
        },
        environments: &[],
        parameters: &parameters,
        files: &Files::new(),
        previous: None,
        delegated: None,
        catalog: &crate::catalog::catalog(),
        limits: &Limits::default(),
    });
    compiled.err().map(|e| e.to_string()).unwrap_or_default()
}

#[test]
fn patterns_of_public_templates_accept_and_refuse_what_heat_does() {
    let cases: [(&str, &[&str], &[&str]); 17] = [
        (
            "(?=.*[A-Z])(?=.*[0-9])[a-zA-Z0-9]*",
            &["Secret1", "1A"],
            &["secret1", "Secret", "Secret1!", "Secret1\n", ""],
        ),
        (
            r"^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)(?=.*[@$!%*?&])[A-Za-z\d@$!%*?&]{8,}$",
            &["Passw0rd!"],
            &["Passw0rd", "Pw0!", "Passw0rd! "],
        ),
        (
            r"(?!.*(.)\1\1)(?!admin|root)[\w-]{4,16}",
            &["aabb", "web-1"],
            &["aaab", "root1", "abc"],
        ),
        (r#"(['"])[a-z]+\1"#, &["'a'", "\"a\""], &["'a\"", "a"]),
        (r"(?P<part>\w+)-(?P=part)", &["ab-ab"], &["ab-ac"]),
        (r"[a-z.]+(?<!\.)", &["a.b"], &["a."]),
        // Brackets and signs in a class are just characters, and so is `\<`.
        (r"[^[\]]+", &["a"], &["[", "a]"]),
        ("[]a]+", &["]a"], &["b"]),
        ("[a&&b~~c[]+", &["a&b~c["], &["d"]),
        (r"(?=.*[&~[\<])[a-z&~[<]+", &["a&", "~", "a[", "<"], &["a"]),
        (r"\<\w+\>\Z", &["<a>"], &["a"]),
        ("[[:alpha:]_]+", &["a_"], &["1", ":"]),
        ("[a[:;]+", &["a[:;"], &["b"]),
        // Two minus signs are an end of a range, and no difference of classes.
        ("[*--]+", &["*+,-"], &["."]),
        ("[a-z--b]+", &["b", "A", "-"], &["{", ","]),
        (r"[\w-]+|[-a]|[^-a]", &["a-", "."], &["a."]),
        ("[a-c-e]+", &["b-e"], &["d"]),
    ];
    for (pattern, fit, misfit) in cases {
        for value in fit {
            assert_eq!(told(pattern, value), "", "{pattern} {value:?}");
        }
        for value in misfit {
            let wanted = format!("does not satisfy allowed_pattern: {pattern}");
            let told = told(pattern, value);
            assert!(told.contains(&wanted), "{pattern} {value:?}: {told}");
        }
    }
}

/// Heat refuses it: there the first way to match counts, and that ends before the text does.
#[test]
fn any_way_to_match_the_whole_text_is_enough() {
    for pattern in ["a|ab", "(?=a)(a|ab)"] {
        assert_eq!(told(pattern, "ab"), "", "{pattern}");
        assert_ne!(told(pattern, "abc"), "", "{pattern}");
    }
}

#[test]
fn look_around_and_back_references_mean_what_they_do_in_python() {
    let cases: [(&str, &[&str], &[&str]); 14] = [
        ("(?=(a))\\1\\1?b", &["ab", "aab"], &["b", "aaab"]),
        // Of what must not match, no group is kept.
        ("(?!(a)b)a?\\1", &[], &["a", "aa", ""]),
        ("(?=a)(?:a*?)*b", &["aab"], &["aa"]),
        ("(?:a|b(?=c)|)+c", &["abc", "c"], &["bac"]),
        ("(?=a)a++b", &["aab"], &["aa"]),
        ("(?=a)(?>a+)ab", &[], &["aab"]),
        ("(?=.)(a)?(?(1)b|c)", &["ab", "c"], &["ac", "b"]),
        ("(?i)(?=É)é(a)\\1", &["ÉAa", "éaA"], &["eaa"]),
        ("(?i)[a-fß]+[^x-z]", &["aFé", "FAß"], &["aX", "ax", "s1"]),
        ("(?i:[à-é])[a-c]", &["Éa", "éa"], &["éA"]),
        ("(?=c)(b){0}(c)\\2", &["cc"], &["c"]),
        ("(?=a).*", &["a"], &["a\n"]),
        ("(?s)(?=a).*", &["a\n"], &["\n"]),
        (r"(?=a)\w+\b.\B-", &["ab--"], &["ab-c"]),
    ];
    for (pattern, fit, misfit) in cases {
        for value in fit {
            assert_eq!(told(pattern, value), "", "{pattern} {value:?}");
        }
        for value in misfit {
            let told = told(pattern, value);
            assert!(
                told.contains("does not satisfy"),
                "{pattern} {value:?}: {told}"
            );
        }
    }
}

#[test]
fn what_is_no_pattern_is_told_where_it_is_declared() {
    for pattern in [
        "(a", "a)|(?:b", r"(a)\2", "[a", "a\\", "(?<=a+)b", "*a", "[b-a]",
    ] {
        let told = told(pattern, "a");
        assert!(
            told.contains("allowed_pattern: the pattern cannot be used: "),
            "{pattern}: {told}"
        );
    }
}

#[test]
fn a_slip_is_told_however_long_the_pattern_is() {
    let told = told(&format!("(a{}", "b".repeat(2000)), "a");
    assert!(told.contains("unclosed group"), "{told}");
}

#[test]
fn a_pattern_that_tries_too_much_is_an_error_that_names_it() {
    let value = format!("{}!", "a".repeat(1000));
    for pattern in [
        r"(a|aa)+(?!a)\1$",
        "(?:(?=.*!)a|(?=.*!)a)+(?!b)c",
        r"((a{1,20}){1,20}){1,20}\1(?!b)c",
    ] {
        let told = told(pattern, &value);
        let named = format!(
            "cannot be checked against allowed_pattern: {pattern}: matching takes more than"
        );
        assert!(
            told.contains("parameters.password: ") && told.contains(&named),
            "{told}"
        );
    }
    // Each step may look through all of the text.
    let long = told("(?=a)[a!]+", &value.repeat(2));
    assert!(long.contains("at most 1024 bytes"), "{long}");
    assert_eq!(told("a+!", &value), "");
    assert_eq!(told("[a-z]+", &"a".repeat(1_000_000)), "");
    // Many parts are no trouble by themselves.
    let zones: Vec<String> = (0..1000).map(|number| format!("Zone/{number}")).collect();
    assert_eq!(told(&format!("^({})$", zones.join("|")), "Zone/999"), "");
}

#[test]
fn a_pattern_that_takes_too_much_to_prepare_is_refused() {
    for pattern in [
        "(?=a)".repeat(10_000),
        r"(?=a)((\w{1000}){1000}){1000}".to_owned(),
        r"((\w{1000}){1000}){1000}".to_owned(),
    ] {
        let told = told(&pattern, "a");
        assert!(told.contains("the pattern cannot be used: "), "{told}");
    }
}
