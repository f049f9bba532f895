//! Tests that `allowed_pattern` accepts the same values as Heat, and that matching time is bounded.

use std::collections::BTreeMap;

use anneal_template::{Files, Input, Limits, SourceText, compile};
use serde_json::json;

/// Returns the errors for a parameter with this pattern and value, or an empty string.
fn pattern_errors(pattern: &str, value: &str) -> String {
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
        uuid_tag: None,
    });
    compiled.err().map(|e| e.to_string()).unwrap_or_default()
}

#[test]
fn real_world_patterns_match_as_in_heat() {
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
        // Brackets and operators inside a class are literals, and so is `\<`.
        (r"[^[\]]+", &["a"], &["[", "a]"]),
        ("[]a]+", &["]a"], &["b"]),
        ("[a&&b~~c[]+", &["a&b~c["], &["d"]),
        (r"(?=.*[&~[\<])[a-z&~[<]+", &["a&", "~", "a[", "<"], &["a"]),
        (r"\<\w+\>\Z", &["<a>"], &["a"]),
        ("[[:alpha:]_]+", &["a_"], &["1", ":"]),
        ("[a[:;]+", &["a[:;"], &["b"]),
        // In Python, `*--` is the range from `*` to `-`. Rust's regex syntax would read `--` as set
        // difference.
        ("[*--]+", &["*+,-"], &["."]),
        ("[a-z--b]+", &["b", "A", "-"], &["{", ","]),
        (r"[\w-]+|[-a]|[^-a]", &["a-", "."], &["a."]),
        ("[a-c-e]+", &["b-e"], &["d"]),
    ];
    for (pattern, accepted, rejected) in cases {
        for value in accepted {
            assert_eq!(pattern_errors(pattern, value), "", "{pattern} {value:?}");
        }
        for value in rejected {
            let expected = format!("does not satisfy allowed_pattern: {pattern}");
            let errors = pattern_errors(pattern, value);
            assert!(errors.contains(&expected), "{pattern} {value:?}: {errors}");
        }
    }
}

#[test]
fn syntax_that_only_python_has_is_translated() {
    for (pattern, accepted, rejected) in [
        (r"\w+(?=[.-]\w)*\.\w+", "corp.example", "corp"),
        ("(?=b)+.", "b", "a"),
        ("(?:^)?a()*(?:){2}", "a", "aa"),
        ("a{,2}b{,}", "aab", "aaab"),
        ("{a}x{}y{1, 2}z{", "{a}x{}y{1, 2}z{", "{a}xyz"),
        (r"\101\0[\1-\7\b]", "A\0\u{8}", "A0b"),
        (r"\é\_\ ", "é_ ", "é_"),
        ("a(?#note)+", "aa", "a(?#note)"),
        ("(?x) a [ #] b  # note", "a b", "ab"),
        (r"(?a)\w[\d][^\W]", "a1_", "é1_"),
        ("(?P<q><)?a(?(q)>)", "<a>", "<a"),
        (r"(a)\1[0]", "aa0", "a0"),
        (r"^[\w.-]{1,255}$", "é.b-c", "a b"),
    ] {
        assert_eq!(pattern_errors(pattern, accepted), "", "{pattern}");
        let errors = pattern_errors(pattern, rejected);
        assert!(errors.contains("does not satisfy"), "{pattern}: {errors}");
    }
}

/// Unlike Heat, accept `ab` for the pattern `a|ab`. Heat considers only the first match, `a`, and
/// rejects the input because that match is too short.
#[test]
fn any_full_match_is_accepted() {
    for pattern in ["a|ab", "(?=a)(a|ab)"] {
        assert_eq!(pattern_errors(pattern, "ab"), "", "{pattern}");
        assert_ne!(pattern_errors(pattern, "abc"), "", "{pattern}");
    }
}

#[test]
fn look_around_and_back_references_behave_as_in_python() {
    let cases: [(&str, &[&str], &[&str]); 14] = [
        ("(?=(a))\\1\\1?b", &["ab", "aab"], &["b", "aaab"]),
        // Groups inside a negative look-ahead capture nothing.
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
    for (pattern, accepted, rejected) in cases {
        for value in accepted {
            assert_eq!(pattern_errors(pattern, value), "", "{pattern} {value:?}");
        }
        for value in rejected {
            let errors = pattern_errors(pattern, value);
            assert!(
                errors.contains("does not satisfy"),
                "{pattern} {value:?}: {errors}"
            );
        }
    }
}

#[test]
fn invalid_pattern_is_reported_at_its_declaration() {
    for pattern in [
        "(a", "a)|(?:b", r"(a)\2", "[a", "a\\", "(?<=a+)b", "*a", "[b-a]",
    ] {
        let errors = pattern_errors(pattern, "a");
        assert!(
            errors.contains("allowed_pattern: invalid pattern: "),
            "{pattern}: {errors}"
        );
    }
}

#[test]
fn syntax_error_is_reported_for_a_long_pattern() {
    let errors = pattern_errors(&format!("(a{}", "b".repeat(2000)), "a");
    assert!(errors.contains("unclosed group"), "{errors}");
}

#[test]
fn excessive_backtracking_error_names_the_pattern() {
    let value = format!("{}!", "a".repeat(1000));
    for pattern in [
        r"(a|aa)+(?!a)\1$",
        "(?:(?=.*!)a|(?=.*!)a)+(?!b)c",
        r"((a{1,20}){1,20}){1,20}\1(?!b)c",
    ] {
        let errors = pattern_errors(pattern, &value);
        let named = format!(
            "cannot be checked against the constraint allowed_pattern: {pattern}: matching takes \
             more than"
        );
        assert!(
            errors.contains("parameters.password: ") && errors.contains(&named),
            "{errors}"
        );
    }
    // The input size is limited, because each step may scan the whole input.
    let long = pattern_errors("(?=a)[a!]+", &value.repeat(2));
    assert!(long.contains("at most 1024 bytes"), "{long}");
    assert_eq!(pattern_errors("a+!", &value), "");
    assert_eq!(pattern_errors("[a-z]+", &"a".repeat(1_000_000)), "");
    // A large alternation without backtracking is accepted.
    let zones: Vec<String> = (0..1000).map(|number| format!("Zone/{number}")).collect();
    assert_eq!(
        pattern_errors(&format!("^({})$", zones.join("|")), "Zone/999"),
        ""
    );
}

#[test]
fn pattern_too_expensive_to_compile_is_rejected() {
    for pattern in [
        "(?=a)".repeat(10_000),
        r"(?=a)((\w{1000}){1000}){1000}".to_owned(),
        r"((\w{1000}){1000}){1000}".to_owned(),
    ] {
        let errors = pattern_errors(&pattern, "a");
        assert!(errors.contains("invalid pattern: "), "{errors}");
    }
}
