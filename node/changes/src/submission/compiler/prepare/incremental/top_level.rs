//! Tests that omitting a root template's unchanged resources agrees with a full compilation.

mod template;

use std::sync::atomic::{AtomicUsize, Ordering};

use anneal_definition::{Allowance, ComesAfter, Limits};
use anneal_provider_core::{Companion, Registry};
use anneal_template::Hot;
use proptest::{collection::vec, prelude::*, sample::select, test_runner::TestRunner};
use serde_json::json;
use tokio::runtime::Runtime;

use self::template::{Edit::*, *};
use super::*;
use crate::submission::{PreparedChange, SubmitError, fake::FakeStore};

struct Stack {
    compiler: Compiler,
    store: FakeStore,
}

struct Prepared {
    result: Result<PreparedChange, SubmitError>,
    was_incremental: bool,
}

fn compiler() -> Compiler {
    let registry: Registry = anneal_provider::Registry::built_in(&Companion::this_program()).into();
    Compiler::new(Arc::new(Hot), Arc::new(registry))
}

/// Returns a compiler with the same types and limits, and empty caches.
fn without_caches(compiler: &Compiler) -> Compiler {
    Compiler {
        catalog: Arc::clone(&compiler.catalog),
        limits: Arc::clone(&compiler.limits),
        ..Compiler::new(Arc::new(Hot), Arc::clone(&compiler.registry))
    }
}

impl Stack {
    fn create(compiler: Compiler, template: &Template) -> Self {
        let store = FakeStore::default();
        let mut stack = Self { compiler, store };
        stack.submit(template).result.unwrap();
        stack
    }

    /// Compiles `template` incrementally, and asserts that a full compilation has the same result.
    fn preview(&self, template: &Template) -> Prepared {
        let submission = template.submission();
        // Count the memory requests to measure how much was compiled. The compiler makes a request
        // for each resource that it compiles.
        let prepare = |mut compiler: Compiler| {
            let requests = Arc::new(AtomicUsize::new(0));
            let counter = Arc::clone(&requests);
            Arc::make_mut(&mut compiler.limits).memory = Allowance::from_fn(move |_| {
                counter.fetch_add(1, Ordering::Relaxed);
                true
            });
            let result = compiler.prepare_unchecked(&submission, &self.store);
            (result, requests.load(Ordering::Relaxed))
        };
        let (result, work) = prepare(self.compiler.clone());
        let (expected, full_work) = prepare(without_caches(&self.compiler));
        let comparable = |it: PreparedChange| (it.difference, it.warnings);
        assert_eq!(
            result.clone().map(comparable),
            expected.map(comparable),
            "{}",
            template.text()
        );
        let was_incremental = work * 2 < full_work;
        Prepared {
            result,
            was_incremental,
        }
    }

    fn submit(&mut self, template: &Template) -> Prepared {
        let prepared = self.preview(template);
        self.commit(prepared.result.clone());
        prepared
    }

    fn commit(&mut self, result: Result<PreparedChange, SubmitError>) {
        let difference = result.map(|it| it.difference).unwrap_or_default();
        if difference != Difference::default() {
            self.store.apply(difference);
        }
    }
}

fn in_runtime(test: impl FnOnce()) {
    let runtime = Runtime::new().unwrap();
    let _context = runtime.enter();
    test();
}

#[test]
fn incremental_and_full_compilation_agree_over_random_edits() {
    let edit = (select(EDITS), 0..EDITED_NAMES, 0..EDITED_NAMES);
    let histories = (
        select(&FORMATS[..]),
        vec((vec(edit, 0..4), 0..16_u8), 1..20),
    );
    let (incremental, total) = (AtomicUsize::new(0), AtomicUsize::new(0));
    let mut config = ProptestConfig::default();
    (config.cases, config.failure_persistence) = (config.cases / 8, None);
    let compiler = compiler();
    let check = |(format, steps): (Format, Vec<(Vec<_>, u8)>)| {
        let mut template = Template::new(format);
        let mut stack = Stack::create(without_caches(&compiler), &template);
        for (edits, mode) in steps {
            let mut edited = template.clone();
            edits.into_iter().for_each(|edit| edited.edit(edit));
            let prepared = stack.preview(&edited);
            incremental.fetch_add(prepared.was_incremental.into(), Ordering::Relaxed);
            total.fetch_add(1, Ordering::Relaxed);
            match mode {
                0 => {}
                // Simulate another leader committing a different change after the preview, without
                // updating this compiler's caches.
                1 => {
                    edited.set("r30", holding(json!("other")));
                    stack.commit(
                        without_caches(&compiler).prepare(&edited.submission(), &stack.store),
                    );
                }
                _ if prepared.result.is_ok() => {
                    stack.commit(prepared.result);
                    template = edited;
                }
                _ => {}
            }
        }
        Ok(())
    };
    in_runtime(|| TestRunner::new(config).run(&histories, check).unwrap());
    let (incremental, total) = (incremental.into_inner(), total.into_inner());
    println!("{incremental} of {total} submissions were incremental");
    assert!(incremental * 5 > total);
}

#[test]
fn small_edits_compile_few_resources_in_every_format() {
    in_runtime(|| {
        for format in FORMATS {
            let mut template = Template::new(format);
            let mut stack = Stack::create(compiler(), &template);
            assert!(stack.submit(&template).was_incremental, "{format:?}");
            for edit in [
                (Change, 5, 1),
                (DependOn, 1, 2),
                (Warn, 6, 0),
                (Remove, 8, 0),
                (BlockScalar, 8, 2),
                (Output, 0, 3),
                (Rename, 9, 0),
            ] {
                template.edit(edit);
                let prepared = stack.submit(&template);
                assert!(prepared.was_incremental, "{format:?} {edit:?}");
                assert_ne!(prepared.result.unwrap().difference, Difference::default());
            }
        }
    });
}

fn group(count: usize, member: &serde_json::Value) -> serde_json::Value {
    let properties = json!({"count": count, "resource_def": member});
    json!({"type": "OS::Heat::ResourceGroup", "properties": properties})
}

#[test]
fn resources_beside_a_group_are_omitted() {
    in_runtime(|| {
        let member = holding(json!({"get_resource": "r2"}));
        let mut template = Template::new(Format::Yaml);
        template.set("r6", group(3, &member));
        template.set("r7", holding(json!({"get_attr": ["r6", "refs"]})));
        template.edit((DependOn, 8, 7));
        let mut stack = Stack::create(compiler(), &template);
        let mut check = |template: &Template, expected: &str| {
            let prepared = stack.submit(template);
            let set = prepared.result.unwrap().difference.set;
            let names = Vec::from_iter(set.into_iter().map(|it| it.name));
            assert_eq!(names.join(" "), expected);
            assert!(prepared.was_incremental, "{expected}");
        };
        template.edit((Change, 9, 1));
        check(&template, "r9");
        template.set("r6", group(4, &member));
        check(&template, "r6/3 r6");
        // The cycle leads through omitted resources and skipped members.
        template.edit((DependOn, 5, 8));
        assert!(stack.preview(&template).result.is_err());
    });
}

/// Submits a YAML template after `setup`, and again after `edit`. Returns the changed resources.
fn changed_by(
    compiler: Compiler,
    setup: impl FnOnce(&mut Template),
    edit: impl FnOnce(&mut Template),
) -> Option<String> {
    let mut template = Template::new(Format::Yaml);
    setup(&mut template);
    let stack = Stack::create(compiler, &template);
    edit(&mut template);
    let set = stack.preview(&template).result.ok()?.difference.set;
    Some(Vec::from_iter(set.into_iter().map(|it| it.name)).join(" "))
}

#[test]
fn edits_reach_resources_whose_source_is_unchanged() {
    let check = |setup: &[_], edits: &[_], expected: Option<&str>| {
        let apply = |edits: &[_], it: &mut Template| edits.iter().for_each(|edit| it.edit(*edit));
        let changed = changed_by(compiler(), |it| apply(setup, it), |it| apply(edits, it));
        assert_eq!(changed.as_deref(), expected, "{setup:?} {edits:?}");
    };
    in_runtime(|| {
        // `r4` depends on `r5`. In turn: disable `r5`, enable it again, remove it, and make it part
        // of a cycle.
        check(&[], &[(Disable, 5, 0)], Some("r4 r5"));
        check(&[(Disable, 5, 0)], &[(Change, 5, 0)], Some("r5 r4"));
        check(&[], &[(Remove, 5, 0)], None);
        check(&[], &[(DependOn, 5, 2)], None);
        // `r1` must follow `r5`, although they are connected only through unchanged resources that
        // are not compiled.
        check(&[], &[(Change, 5, 1), (DependOn, 1, 2)], Some("r5 r1"));
        // Editing `r6` can change how later text is parsed: `r6` defines a YAML anchor that `r8`
        // uses, or opens a quoted string that extends to `r8`.
        check(
            &[(Anchor, 6, 1), (Alias, 8, 0)],
            &[(Anchor, 6, 2)],
            Some("r6 r8"),
        );
        check(&[(PlainScalar, 8, 1)], &[(PlainScalar, 6, 0)], Some("r6"));
        // Change each kind of shared input in turn: a file, a parameter, a condition and the
        // environment.
        for (input, expected) in [(0, "r20"), (1, "r20"), (2, "r21"), (4, "r21")] {
            check(&[], &[(SharedInput, input, 9)], Some(expected));
        }
    });
}

#[test]
fn implicit_dependencies_and_legacy_references_see_all_resources() {
    in_runtime(|| {
        let mut with_rule = compiler();
        let types = &mut Arc::make_mut(&mut with_rule.catalog).types;
        types.get_mut(VALUE).unwrap().comes_after.push(ComesAfter {
            type_name: NONE.to_owned(),
            own: "value".to_owned(),
            others: "value".to_owned(),
        });
        let dependent = json!({"type": VALUE, "properties": {"value": "a"}});
        let changed = changed_by(
            without_caches(&with_rule),
            |it| it.set("r6", &dependent),
            |it| it.set("r8", holding(json!("a"))),
        );
        assert_eq!(changed.as_deref(), Some("r8 r6"));

        let changed = changed_by(
            with_rule,
            |it| it.set("r8", holding(json!("a"))),
            |it| it.set("r6", group(1, &dependent)),
        );
        assert_eq!(changed.as_deref(), Some("r6/0 r6"));

        let legacy = |it: &mut Template| {
            it.head["heat_template_version"] = json!("2013-05-23");
            it.set("r6", holding(json!({"Ref": "p"})));
        };
        let changed = changed_by(compiler(), legacy, |it| it.set("p", holding(json!(1))));
        assert_eq!(changed.as_deref(), Some("p r6"));
    });
}

#[test]
fn limits_count_the_omitted_resources() {
    let tighten: [fn(&mut Limits); 2] = [|it| it.resources = SIZE, |it| it.compiled_bytes = 20_000];
    for tighten in tighten {
        let mut compiler = compiler();
        tighten(Arc::make_mut(&mut compiler.limits));
        let add = |it: &mut Template| it.set("new", holding(json!("x".repeat(8_000))));
        in_runtime(|| assert_eq!(changed_by(compiler, |_| {}, add), None));
    }
}

#[test]
fn excerpt_of_large_json_is_not_read_as_yaml() {
    in_runtime(|| {
        let large = |it: &mut Template| {
            it.format = Format::IndentedJson;
            it.set("r50", holding(json!("x".repeat(1 << 20))));
        };
        let unquoted = |it: &mut Template| it.set("r8", format!(r#"{{type: "{NONE}"}}"#));
        assert_eq!(changed_by(compiler(), large, unquoted), None);
    });
}
