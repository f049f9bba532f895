//! Finds a common type for several types.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::mem::discriminant;

use anneal_budget as budget;

use super::check::can_convert;
use crate::types::Type;

/// Returns a common type that all `types` convert to, if any, as for the arms of a conditional.
///
/// The result is [`Type::Dynamic`] if some types are dynamic and the rest are of the same
/// non-primitive kind, for example all lists.
pub fn unify(types: &[Type]) -> Option<Type> {
    let first = types.first()?;
    if types.iter().all(|ty| ty == first) {
        return Some(first.clone());
    }
    budget::spend(types.len()).ok()?;
    let decided = || types.iter().filter(|ty| !ty.is_dynamic());
    let sample = decided().next()?;
    if !sample.is_primitive() && decided().all(|ty| discriminant(ty) == discriminant(sample)) {
        return if types.iter().any(Type::is_dynamic) {
            Some(Type::Dynamic)
        } else {
            unify_same_kind(sample, types)
        };
    }
    let all = |test: fn(&Type) -> bool| !sample.is_primitive() && decided().all(test);
    let any = |test: fn(&Type) -> bool| decided().any(test);
    let as_collection = if all(Type::is_mapping) {
        unify_with_collections(types, Type::map)
    } else if all(|ty| matches!(ty, Type::List(_) | Type::Tuple(_))) {
        unify_with_collections(types, Type::list)
    } else if any(|ty| matches!(ty, Type::Object(_))) && any(|ty| matches!(ty, Type::Tuple(_))) {
        return None;
    } else {
        None
    };
    as_collection.or_else(|| choose_among(types))
}

/// Unifies types that are all lists, all sets, all maps, all tuples or all objects.
fn unify_same_kind(sample: &Type, types: &[Type]) -> Option<Type> {
    let (collection, by_member): (fn(Type) -> Type, _) = match sample {
        Type::List(_) => (Type::list, None),
        Type::Set(_) => (Type::set, None),
        Type::Tuple(_) if types.iter().all(|ty| same_shape(ty, sample)) => {
            (Type::list, Some(Type::tuple(unify_members(types)?)))
        }
        Type::Tuple(_) => (Type::list, None),
        Type::Object(attributes) if types.iter().all(|ty| same_shape(ty, sample)) => {
            let members = attributes.keys().cloned().zip(unify_members(types)?);
            (Type::map, Some(Type::object(members)))
        }
        _ => (Type::map, None),
    };
    let by_member = by_member.filter(|unified| accepts_all(unified, types));
    by_member.or_else(|| flatten_into(types, collection))
}

fn same_shape(a: &Type, b: &Type) -> bool {
    match (a, b) {
        (Type::Tuple(a), Type::Tuple(b)) => a.len() == b.len(),
        (Type::Object(a), Type::Object(b)) => a.keys().eq(b.keys()),
        _ => false,
    }
}

/// Unifies the corresponding members of tuples or objects that have the same shape.
fn unify_members(types: &[Type]) -> Option<Vec<Type>> {
    let rows: Vec<_> = types.iter().map(Type::members).collect();
    let column = |index: usize| -> Vec<_> { rows.iter().map(|row| row[index].clone()).collect() };
    let width = rows.first()?.len();
    (0..width).map(|index| unify(&column(index))).collect()
}

/// Unifies `types` to a single collection type, whose element type is the common type of all their
/// elements and attributes. For example, tuples of different lengths become a list.
fn flatten_into(types: &[Type], collection: fn(Type) -> Type) -> Option<Type> {
    let members: Vec<_> = types.iter().flat_map(Type::members).collect();
    Some(collection(unify(&members)?)).filter(|unified| accepts_all(unified, types))
}

/// Unifies a mix of tuples and lists, or of objects and maps.
fn unify_with_collections(types: &[Type], collection: fn(Type) -> Type) -> Option<Type> {
    let is_structural = |ty: &Type| matches!(ty, Type::Tuple(_) | Type::Object(_));
    let structures: Vec<_> = types
        .iter()
        .filter(|ty| is_structural(ty))
        .cloned()
        .collect();
    let flattened = flatten_into(&structures, collection)?;
    let replaced = types.iter().map(|ty| {
        if is_structural(ty) {
            flattened.clone()
        } else {
            ty.clone()
        }
    });
    unify(&replaced.collect::<Vec<_>>()).filter(Type::is_collection)
}

fn accepts_all(target: &Type, types: &[Type]) -> bool {
    types.iter().all(|ty| can_convert(ty, target))
}

/// Returns the most general of `types` that all others convert to.
fn choose_among(types: &[Type]) -> Option<Type> {
    let mut distinct: Vec<Type> = Vec::new();
    for ty in types {
        budget::spend(distinct.len()).ok()?;
        if !distinct.contains(ty) {
            distinct.push(ty.clone());
        }
    }
    // Try more general types first. Some pairs of types are incomparable, so an ordinary sort would
    // not work. Use a topological sort instead.
    let precedes = |a: usize, b: usize| generality(&distinct[a], &distinct[b]).is_gt();
    let indexes = || 0..distinct.len();
    let count_blockers = |b| indexes().filter(|a| precedes(*a, b)).count();
    let mut blockers: Vec<_> = indexes().map(count_blockers).collect();
    let mut ready: VecDeque<_> = indexes().filter(|index| blockers[*index] == 0).collect();
    while let Some(candidate) = ready.pop_front() {
        if accepts_all(&distinct[candidate], &distinct) {
            return Some(distinct[candidate].clone());
        }
        for next in indexes().filter(|next| precedes(candidate, *next)) {
            blockers[next] -= 1;
            if blockers[next] == 0 {
                ready.push_back(next);
            }
        }
    }
    None
}

/// Returns `Greater` if `a` is preferred as the common type, and `Equal` if neither is preferred.
fn generality(a: &Type, b: &Type) -> Ordering {
    let rank = |ty: &Type| match ty {
        Type::String | Type::List(_) | Type::Map(_) => 2,
        Type::Tuple(_) => 1,
        _ => 0,
    };
    match (a, b) {
        (Type::Dynamic, _) | (_, Type::Dynamic) => b.is_dynamic().cmp(&a.is_dynamic()),
        (Type::List(a), Type::List(b))
        | (Type::Set(a), Type::Set(b))
        | (Type::Map(a), Type::Map(b)) => generality(a, b),
        _ if same_shape(a, b) => {
            let pairs = a.members().into_iter().zip(b.members());
            let votes: Vec<_> = pairs.map(|(a, b)| generality(&a, &b)).collect();
            (votes.contains(&Ordering::Greater)).cmp(&votes.contains(&Ordering::Less))
        }
        _ if (a.is_sequence(), a.is_mapping()) == (b.is_sequence(), b.is_mapping()) => {
            rank(a).cmp(&rank(b))
        }
        _ => Ordering::Equal,
    }
}
