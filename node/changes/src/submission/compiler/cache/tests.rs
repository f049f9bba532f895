use super::*;
use crate::submission::{difference::tests::resource, fake::FakeStore};

fn header(namespace: &str) -> v1::SubmitHeader {
    v1::SubmitHeader {
        namespace: namespace.to_owned(),
        name: "web".to_owned(),
        ..Default::default()
    }
}

fn change(resources: &[(&str, &'static str)]) -> Difference {
    Difference {
        set: resources.iter().map(|it| resource(it.0, it.1)).collect(),
        ..Difference::default()
    }
}

fn offer(cache: &StackCache<u32>, store: &FakeStore, difference: &Difference, value: u32) {
    let (header, base) = (header("default"), store.stack("default", "web"));
    cache.offer(&header, base.as_ref(), difference, Arc::new(value), 1);
}

fn get(cache: &StackCache<u32>, store: &FakeStore) -> Option<u32> {
    let current = store.stack("default", "web")?;
    cache.get(&header("default"), store, &current).map(|it| *it)
}

fn created() -> (StackCache<u32>, FakeStore) {
    let (cache, first) = (StackCache::default(), change(&[("b", "1"), ("a", "1")]));
    offer(&cache, &FakeStore::default(), &first, 1);
    let store = FakeStore::with(first);
    assert_eq!(get(&cache, &store), Some(1));
    (cache, store)
}

#[test]
fn value_is_returned_only_after_its_change_is_applied() {
    let (cache, mut store) = created();
    offer(&cache, &store, &change(&[("a", "2")]), 2);
    assert_eq!(get(&cache, &store), Some(1));
    offer(&cache, &store, &change(&[("a", "3")]), 3);
    store.apply(change(&[("a", "2")]));
    assert_eq!(get(&cache, &store), Some(2));
}

#[test]
fn any_other_change_invalidates_the_values() {
    let offered = change(&[("a", "2")]);
    let (mut protects, mut removes) = (offered.clone(), offered.clone());
    protects.set[0].definition.as_mut().unwrap().policy.protect = true;
    removes.remove.push("b".into());
    for applied in [
        vec![change(&[("a", "3")])],
        vec![change(&[("a", "2"), ("c", "1")])],
        vec![change(&[("b", "2")]), offered.clone()],
        vec![protects],
        vec![removes],
    ] {
        let (cache, mut store) = created();
        offer(&cache, &store, &offered, 2);
        applied.iter().for_each(|it| store.apply(it.clone()));
        assert_eq!(get(&cache, &store), None, "{applied:?}");
    }
}

#[test]
fn digest_covers_a_change_that_exceeds_the_hash_buffer() {
    let digest = |first: &str, last: &str| {
        let names = [first, &"m".repeat(2 * HASH_BUFFER_BYTES), last];
        digest_of(&change(&names.map(|name| (name, "1"))))
    };
    assert_ne!(digest("a", "z"), digest("b", "z"));
    assert_ne!(digest("a", "z"), digest("a", "y"));
}

#[test]
fn other_namespace_can_evict_a_value_but_not_supply_one() {
    let (cache, store) = created();
    let (base, unchanged) = (store.stack("default", "web"), Difference::default());
    for (bytes, expected) in [(1, Some(1)), (MAX_BYTES + 1, Some(1)), (MAX_BYTES, None)] {
        let value = Arc::new(2);
        cache.offer(&header("other"), base.as_ref(), &unchanged, value, bytes);
        assert_eq!(get(&cache, &store), expected);
    }
}
