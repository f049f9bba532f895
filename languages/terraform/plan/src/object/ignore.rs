//! Implements `ignore_changes = [...]` by copying the listed attributes from the existing object
//! into the configuration.

use anneal_tf_syntax::{Span, StepKind};
use anneal_tf_value::{Data, Step, Type, Value};

/// Implements `ignore_changes`: returns `config` with the value at each of `paths` copied from
/// `prior`. Marks, such as sensitivity, are copied too.
pub(crate) fn ignore_paths(
    config: &Value,
    prior: &Value,
    paths: &[(Vec<StepKind>, Span)],
) -> Value {
    let restore = |config: Value, (path, _): &(Vec<_>, _)| restore(&config, prior, path);
    paths.iter().fold(config.clone(), restore)
}

fn restore(config: &Value, prior: &Value, path: &[StepKind]) -> Value {
    let Some((first, rest)) = path.split_first() else {
        return prior.clone();
    };
    let (StepKind::Attr(name) | StepKind::Key(name) | StepKind::Index(name)) = first;
    if rest.is_empty()
        && let Type::Map(element) = config.ty()
        && config.is_known()
        && (prior.ty() == config.ty() || prior.is_null())
    {
        // An ignored map key, such as `tags["a"]`, must be neither added nor removed. Copy the
        // entry from `prior`, or remove the entry if `prior` lacks the key.
        let mut entries = config.entries().clone();
        match prior.get(name) {
            Some(value) => entries.insert(name.clone(), value.clone().with_marks(prior.marks())),
            None => entries.remove(name),
        };
        return if entries.is_empty() && config.is_null() {
            config.clone()
        } else {
            Value::map((**element).clone(), entries).with_marks(config.marks())
        };
    }
    let step = match (config.data(), name.parse()) {
        (Data::List(_) | Data::Tuple(_), Ok(index)) => Step::Index(index),
        (Data::Map(_), _) => Step::Key(name.clone()),
        (Data::Object(_), _) => Step::Attribute(name.clone()),
        _ => return config.clone(),
    };
    let Some(part) = prior.child(&step) else {
        return config.clone();
    };
    let prior = &part.clone().with_marks(prior.marks());
    config.map_children(|position, child| {
        let restored = (position == step).then(|| restore(child, prior, rest));
        // All elements of a list, set or map must have the same type. If the prior value has a
        // different type than the configured element, keep the configured element.
        let fits = |value: &Value| !config.ty().is_collection() || value.ty() == child.ty();
        restored.filter(fits).unwrap_or_else(|| child.clone())
    })
}
