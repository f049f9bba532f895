//! Checks that a result matches its plan: only values that were unknown in the plan may change.

use anneal_provider_core::PropertyPath;

use super::fault::Violations;
use crate::schema::Block;
use crate::value::{Entries, Type, Value, ValueExt as _, stored_order};

/// Returns every way in which `actual` deviates from `planned`. `actual` is an apply result, or a
/// later plan with more known values.
pub fn result_faults(block: &Block, planned: &Value, actual: &Value) -> Vec<String> {
    let mut faults = Violations::new(block);
    let at = PropertyPath::default();
    match (planned.is_null(), actual.is_null()) {
        (true, false) => faults.report(
            &at,
            "the provider returned an object that its plan did not include",
        ),
        (false, true) => faults.report(
            &at,
            "the provider returned null instead of the planned object",
        ),
        _ => faults.compare(&at, &block.implied_type(), planned, actual),
    }
    faults.found
}

impl Violations<'_> {
    fn compare(&mut self, at: &PropertyPath, of: &Type, planned: &Value, actual: &Value) {
        if planned.is_unknown() || planned.is_same(actual) {
            return;
        }
        let maps = planned.as_entries().zip(actual.as_entries());
        match (of, maps, planned.as_slice().zip(actual.as_slice())) {
            (Type::Dynamic, ..) => match planned.ty() {
                // Neither the schema nor the planned value has a concrete type, so accept any
                // actual value.
                Type::Dynamic => {}
                of => self.compare(at, of, planned, actual),
            },
            (Type::Object(types), Some(_), _) => {
                for (name, of) in types.iter() {
                    self.compare(&at.name(name), of, planned.part(name), actual.part(name));
                }
            }
            (Type::Map(of), Some((planned, actual)), _) => {
                self.compare_map(at, of, planned, actual);
            }
            (Type::Set(of), _, Some((wanted, found))) => {
                if !is_set_as_planned(of, wanted, found) {
                    self.not_as_planned(at, planned, actual);
                }
            }
            (_, _, Some((wanted, found))) if wanted.len() == found.len() => {
                let (planned, actual) = (stored_order(planned), stored_order(actual));
                for (position, (planned, actual)) in planned.iter().zip(actual.iter()).enumerate() {
                    self.compare(
                        &at.index(position),
                        item_type(of, position),
                        planned,
                        actual,
                    );
                }
            }
            _ => self.not_as_planned(at, planned, actual),
        }
    }

    fn compare_map(&mut self, at: &PropertyPath, of: &Type, planned: &Entries, actual: &Entries) {
        for name in actual.keys().filter(|name| !planned.contains_key(*name)) {
            self.report(
                &at.name(name),
                "the provider returned a map key that its plan did not include",
            );
        }
        for (name, planned) in planned {
            match actual.get(name) {
                Some(actual) => self.compare(&at.name(name), of, planned, actual),
                None => self.report(
                    &at.name(name),
                    "the provider's result omits a map key that its plan included",
                ),
            }
        }
    }

    fn not_as_planned(&mut self, at: &PropertyPath, planned: &Value, actual: &Value) {
        let (planned, actual) = (
            self.format_value(at, planned),
            self.format_value(at, actual),
        );
        self.report(
            at,
            &format!("{planned} was planned, but the provider returned {actual}"),
        );
    }
}

/// Returns the element type of a list or tuple at `position`.
fn item_type(of: &Type, position: usize) -> &Type {
    match of {
        Type::List(item) => item,
        Type::Tuple(types) => types.get(position).unwrap_or(&Type::Dynamic),
        _ => &Type::Dynamic,
    }
}

/// Returns `true` if a set in the provider's result is consistent with the planned set. Every
/// planned element must match an actual element, and vice versa.
///
/// The actual set may be smaller: two elements that were unknown in the plan can resolve to the
/// same value.
fn is_set_as_planned(of: &Type, planned: &[Value], actual: &[Value]) -> bool {
    let fits = |planned: &Value, actual: &Value| {
        if planned.is_wholly_known() {
            return planned.is_same(actual);
        }
        let empty_schema = Block::default();
        let mut faults = Violations::new(&empty_schema);
        faults.compare(&PropertyPath::default(), of, planned, actual);
        faults.found.is_empty()
    };
    let mut missing = planned.iter().filter(|planned| !actual.contains(planned));
    let mut new = actual.iter().filter(|actual| !planned.contains(actual));
    actual.len() <= planned.len()
        && missing.all(|planned| actual.iter().any(|actual| fits(planned, actual)))
        && new.all(|actual| planned.iter().any(|planned| fits(planned, actual)))
}

#[cfg(test)]
mod tests;
