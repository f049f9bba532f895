use anneal_budget::Budget;
use anneal_budget::Limits;
use anneal_tf_value::{MAX_DEPTH, Marks, Type, Value, convert, json, unify};

fn nested(depth: usize, leaf: Value) -> Value {
    (0..depth).fold(leaf, |inner, _| Value::tuple([inner]))
}

#[test]
fn values_at_the_depth_limit_fit_in_half_of_a_thread_stack() {
    let exercise = || {
        let deep = nested(MAX_DEPTH, Value::number(1).with_marks(Marks::SENSITIVE));
        deep.check_limits().unwrap();
        let lists = (0..MAX_DEPTH).fold(Type::String, |inner, _| Type::list(inner));
        assert_eq!(
            unify(&[deep.ty().clone(), lists.clone()]).as_ref(),
            Some(&lists)
        );
        let converted = convert(&deep, &lists).unwrap();
        let (plain, paths) = (converted.unmark_deep().0, converted.marked_paths());
        let decoded = json::decode_typed(&json::encode(&plain).unwrap(), &lists).unwrap();
        assert_eq!(
            decoded.mark_paths(&paths).known_equals(&converted),
            Some(true)
        );
    };
    let thread = std::thread::Builder::new().stack_size(1 << 20);
    thread.spawn(exercise).unwrap().join().unwrap();
}

#[test]
fn excessive_depth_is_rejected() {
    let deep = nested(MAX_DEPTH + 1, Value::bool(true));
    assert!(deep.check_limits().is_err());
    assert!(Value::unknown(deep.ty().clone()).check_limits().is_err());
    assert!(
        json::decode(&"[".repeat(100_000))
            .unwrap_err()
            .message
            .contains("nested")
    );
}

#[test]
fn shared_parts_count_towards_the_size_limit() {
    let doubled = (0..64).fold(Value::bool(true), |half, _| {
        Value::tuple([half.clone(), half])
    });
    assert!(doubled.check_limits().is_err());
}

#[test]
fn conversion_is_charged_to_the_budget() {
    let numbers = Value::tuple((0..1000).map(Value::number));
    let run = |steps| {
        let limits = Limits {
            steps,
            ..Limits::default()
        };
        Budget::new(&limits).run(|| convert(&numbers, &Type::set(Type::String)))
    };
    assert!(run(500).is_err());
    assert!(run(5000).is_ok());
}

#[test]
fn comparing_large_values_and_types_is_charged_to_the_budget() {
    let exhausts = |compare: &dyn Fn() -> bool| {
        let budget = Budget::new(&Limits {
            steps: 100,
            ..Limits::default()
        });
        assert!(budget.run(compare));
        budget.exhausted().is_some()
    };
    let list = || Value::list(Type::Number, (0..10_000).map(Value::number));
    assert!(exhausts(&|| list().known_equals(&list()) == Some(true)));
    let doubled = || (0..18).fold(Type::Bool, |half, _| Type::tuple([half.clone(), half]));
    let (first, second) = (doubled(), doubled());
    assert!(exhausts(&|| first == second));
    assert!(!exhausts(&|| first == first.clone()));
}
