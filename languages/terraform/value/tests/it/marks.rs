use anneal_tf_value::{Marks, Path, Step, Type, Value, ops};

use crate::value;

fn secret() -> Value {
    Value::string("hunter2").with_marks(Marks::SENSITIVE)
}

#[test]
fn marks_survive_removal_and_reapplication() {
    let token = Value::bool(true).with_marks(Marks::EPHEMERAL);
    let marked = Value::object([("a", Value::tuple([value("1"), secret()])), ("b", token)]);
    let (plain, paths) = (marked.unmark_deep().0, marked.marked_paths());
    let shown: Vec<_> = paths.iter().map(|(path, _)| path.to_string()).collect();
    assert_eq!(shown, [".a[1]", ".b"]);
    assert!(!plain.contains_marks());
    assert_eq!(plain.mark_paths(&paths), marked);
    assert_eq!(marked.deep_marks(), Marks::SENSITIVE | Marks::EPHEMERAL);
}

#[test]
fn marks_on_elements_move_to_the_set() {
    let set = Value::set(Type::String, [secret()]);
    assert_eq!(set.marked_paths(), [(Path::default(), Marks::SENSITIVE)]);
    let inside = [(Path(vec![Step::Index(0)]), Marks::SENSITIVE)];
    assert_eq!(set.unmark().0.mark_paths(&inside), set);
}

#[test]
fn access_inherits_the_marks_of_the_parent_only() {
    let object = Value::object([("a", secret()), ("b", value("1"))]);
    assert!(!ops::get_attr(&object, "b").unwrap().contains_marks());
    assert!(
        ops::get_attr(&object.with_marks(Marks::SENSITIVE), "b")
            .unwrap()
            .contains_marks()
    );
}

#[test]
fn debug_output_and_errors_hide_marked_data() {
    let error = ops::index(&value("{}"), &secret()).unwrap_err();
    assert!(!format!("{error} {:?}", Value::tuple([secret()])).contains("hunter2"));
}
