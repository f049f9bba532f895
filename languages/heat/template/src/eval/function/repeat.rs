//! The `repeat` function, which expands a template once per combination of `for_each` items.

use anneal_definition::Limits;
use anneal_definition::budget::{self, KEYS_PER_STEP};
use anneal_definition::value::{Entries, Value, json_text, number_text};

use super::ResultSize;

pub(super) fn check(arguments: &Value) -> Result<(), String> {
    let usage_error = || "expected a map with the keys template and for_each".to_owned();
    let Value::Map(entries) = arguments else {
        return Err(usage_error());
    };
    let (Some(_), Some(for_each)) = (entries.get("template"), entries.get("for_each")) else {
        return Err(usage_error());
    };
    let permutations = match entries.get("permutations").map(|value| value.unmarked().0) {
        None | Some(Value::Call(_) | Value::Unknown) => true,
        Some(Value::Bool(permutations)) => *permutations,
        Some(other) => {
            return Err(format!(
                "permutations must be a boolean, not {}",
                other.describe_type()
            ));
        }
    };
    let lists = match for_each.unmarked().0 {
        Value::Map(lists) => lists,
        Value::Call(_) | Value::Unknown => return Ok(()),
        other => {
            return Err(format!(
                "for_each must be a map, not {}",
                other.describe_type()
            ));
        }
    };
    if lists.is_empty() {
        return Err("for_each must not be empty".to_owned());
    }
    for (key, list) in lists {
        match list.unmarked().0 {
            Value::List(_) | Value::Null | Value::Call(_) | Value::Unknown => {}
            Value::Map(_) if permutations => {}
            other => {
                return Err(format!(
                    "the for_each entry {key:?} must be a list, not {}",
                    other.describe_type()
                ));
            }
        }
    }
    Ok(())
}

pub(super) fn repeat(arguments: &Value, limits: &Limits) -> Result<Value, String> {
    check(arguments)?;
    let Value::Map(entries) = arguments else {
        return Err("expected a map".to_owned());
    };
    let (template, Value::Map(for_each)) = (&entries["template"], &entries["for_each"]) else {
        return Err("expected a map with the keys template and for_each".to_owned());
    };
    let names: Vec<&str> = for_each.keys().map(String::as_str).collect();
    let lists: Vec<Vec<Value>> = for_each.values().map(items_of).collect();
    let permutations = entries.get("permutations") != Some(&Value::Bool(false));
    let mut expander = RepeatExpander {
        placeholders: names,
        template,
        limits,
        bytes: 0,
        size: ResultSize::new(limits),
        template_weight: template.weight(),
        results: Vec::new(),
    };
    if permutations {
        expander.product(&lists)?;
    } else {
        expander.zip(&lists, for_each)?;
    }
    Ok(Value::List(expander.results))
}

/// Returns the items of a list or the keys of a map.
fn items_of(value: &Value) -> Vec<Value> {
    match value {
        Value::List(items) => items.clone(),
        Value::Map(entries) => entries.keys().map(|key| Value::Text(key.clone())).collect(),
        _ => Vec::new(),
    }
}

struct RepeatExpander<'a> {
    placeholders: Vec<&'a str>,
    template: &'a Value,
    limits: &'a Limits,
    /// Total size of the strings generated so far, in bytes.
    bytes: usize,
    size: ResultSize,
    template_weight: usize,
    results: Vec<Value>,
}

impl RepeatExpander<'_> {
    /// Expands the template for the Cartesian product of `lists`. The last list varies fastest.
    fn product(&mut self, lists: &[Vec<Value>]) -> Result<(), String> {
        let count = lists
            .iter()
            .try_fold(1usize, |product, list| product.checked_mul(list.len()));
        let count = count.unwrap_or(usize::MAX);
        if count > self.limits.list_items {
            return Err(format!(
                "the result has more than {} items",
                self.limits.list_items
            ));
        }
        for number in 0..count {
            let mut rest = number;
            let mut combination: Vec<&Value> = Vec::with_capacity(lists.len());
            for list in lists.iter().rev() {
                combination.push(&list[rest % list.len()]);
                rest /= list.len();
            }
            combination.reverse();
            self.push(&combination)?;
        }
        Ok(())
    }

    fn zip(&mut self, lists: &[Vec<Value>], for_each: &Entries) -> Result<(), String> {
        // All lists must have the same length. A null in place of a list is not an error, but makes
        // the result empty.
        let mut lengths = for_each
            .values()
            .filter(|value| **value != Value::Null)
            .map(|value| items_of(value).len());
        let first = lengths.next().unwrap_or_default();
        if lengths.any(|length| length != first) {
            return Err(
                "all for_each lists must have the same length when permutations is false"
                    .to_owned(),
            );
        }
        let shortest = lists.iter().map(Vec::len).min().unwrap_or_default();
        for number in 0..shortest {
            let combination: Vec<&Value> = lists.iter().map(|list| &list[number]).collect();
            self.push(&combination)?;
        }
        Ok(())
    }

    fn push(&mut self, combination: &[&Value]) -> Result<(), String> {
        budget::spend(combination.len() / KEYS_PER_STEP)?;
        self.size.add(self.template_weight)?;
        let copy = self.expand(self.template, combination)?;
        self.results.push(copy);
        Ok(())
    }

    fn expand(&mut self, template: &Value, combination: &[&Value]) -> Result<Value, String> {
        match template {
            Value::Text(text) => {
                // A string that consists of only a placeholder is replaced by the item itself,
                // preserving its type.
                if let Some(at) = self.placeholders.iter().position(|name| name == text)
                    && !matches!(combination[at], Value::Text(_))
                {
                    budget::spend(at / KEYS_PER_STEP)?;
                    self.size
                        .add(combination[at].weight() - size_of::<Value>())?;
                    return Ok(combination[at].clone());
                }
                self.substitute(text, combination).map(Value::Text)
            }
            Value::List(items) => {
                let items: Result<_, _> = items
                    .iter()
                    .map(|item| self.expand(item, combination))
                    .collect();
                items.map(Value::List)
            }
            Value::Map(entries) => {
                let mut copied = Entries::with_capacity(entries.len());
                for (key, value) in entries {
                    copied.insert(
                        self.substitute(key, combination)?,
                        self.expand(value, combination)?,
                    );
                }
                Ok(Value::Map(copied))
            }
            other => Ok(other.clone()),
        }
    }

    fn substitute(&mut self, text: &str, combination: &[&Value]) -> Result<String, String> {
        let mut replaced = text.to_owned();
        for (name, value) in self.placeholders.iter().zip(combination) {
            if name.is_empty() {
                return Err("a placeholder must not be empty".to_owned());
            }
            budget::spend_bytes(replaced.len())?;
            let count = replaced.matches(name).count();
            let item = match count {
                0 => String::new(),
                _ => item_text(value),
            };
            // Check the length before replacing, because the result can be as long as the template
            // length times the item length.
            let unchanged_len = replaced.len() - count * name.len();
            if unchanged_len.saturating_add(count.saturating_mul(item.len()))
                > self.limits.scalar_bytes
            {
                return Err(format!(
                    "the result contains a string longer than {} bytes",
                    self.limits.scalar_bytes
                ));
            }
            if count > 0 {
                budget::spend(count)?;
                replaced = replaced.replace(name, &item);
            }
        }
        self.bytes += replaced.len();
        if self.bytes > self.limits.definition_bytes {
            return Err(format!(
                "the result is larger than {} bytes",
                self.limits.definition_bytes
            ));
        }
        Ok(replaced)
    }
}

fn item_text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Null => String::new(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Number(number) => number_text(number),
        other => json_text(other),
    }
}
