use anneal_tf_value::Number;

fn number(text: &str) -> Number {
    Number::parse(text).unwrap()
}

/// Returns floats of both signs and all magnitudes, from a fixed sequence of bit patterns.
fn floats() -> impl Iterator<Item = f64> {
    let patterns = (1..400u64).map(|index| index.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    patterns
        .map(f64::from_bits)
        .filter(|float| float.is_normal())
}

#[test]
fn floats_print_like_the_standard_library() {
    for float in floats().chain([0.1, 1e23, 1e22, 123.456, 9.5, 0.999]) {
        let number = Number::from_f64(float).unwrap();
        assert_eq!(number.to_string(), float.to_string());
        assert_eq!(number.format('f', Some(2)), format!("{float:.2}"));
        assert_eq!(number.to_f64(), float);
    }
}

#[test]
fn arithmetic_on_floats_rounds_like_the_hardware() {
    let scaled: Vec<_> = floats()
        .map(|float| (float.to_bits() >> 8) as f64 / 7e15 - 5.0)
        .collect();
    for pair in scaled.windows(2) {
        let [a, b] = [pair[0], pair[1]].map(|float| Number::from_f64(float).unwrap());
        assert_eq!(a.checked_add(&b).unwrap().to_f64(), pair[0] + pair[1]);
        assert_eq!(a.checked_sub(&b).unwrap().to_f64(), pair[0] - pair[1]);
        assert_eq!(a.checked_div(&b).unwrap().to_f64(), pair[0] / pair[1]);
        assert_eq!(a.floor().to_f64(), pair[0].floor());
        assert_eq!(a < b, pair[0] < pair[1]);
    }
}

#[test]
fn decimal_text_survives_a_round_trip() {
    let digits = "1234567891".repeat(15);
    let (huge, tiny) = (
        digits.clone() + &"0".repeat(2000),
        format!("0.{}{digits}", "0".repeat(2000)),
    );
    for text in [
        "0",
        "-0",
        "0.1",
        "-9223372036854775808",
        "18446744073709551617",
        &huge,
        &tiny,
    ] {
        assert_eq!(number(text).to_string(), text);
    }
}

#[test]
fn precision_depends_on_the_origin_of_the_operands() {
    let third = |one: Number| one.checked_div(&3.into()).unwrap().to_string();
    assert_eq!(third(1.into()), "0.33333333333333333334");
    assert!(third(number("1")).len() > 150);
    let (float, literal) = (Number::from_f64(0.1).unwrap(), number("0.1"));
    assert!(float != literal && float.is_equivalent(&literal));
}

#[test]
fn verbs_select_the_notation() {
    for (text, verb, precision, expected) in [
        ("1234.5", 'e', Some(2), "1.23e+03"),
        ("0", 'E', Some(1), "0.0E+00"),
        ("2.5", 'f', Some(0), "2"),
        ("0.6", 'f', Some(0), "1"),
        ("0.006", 'f', Some(1), "0.0"),
        ("99.99", 'g', Some(3), "100"),
        ("0.00001", 'g', None, "1e-05"),
        ("-inf", 'f', None, "-Inf"),
    ] {
        assert_eq!(number(text).format(verb, precision), expected);
    }
}

#[test]
fn malformed_and_out_of_range_numbers_are_rejected() {
    let long = "1".repeat(1 << 20);
    for text in [
        "",
        ".",
        "1e",
        " 1",
        "0x10",
        "1_0",
        "NaN",
        "1e9999",
        "1e-9223372036854775808",
        &long,
    ] {
        assert_eq!(Number::parse(text), None);
    }
    assert!(number("1e4000").checked_mul(&number("1e4000")).is_err());
    assert!(number("0").checked_div(&number("0")).is_err());
}
