//! Defines a custom resource type as a set of functions. This module is independent of the
//! transport.

use std::{marker::PhantomData, time::Duration};

use anneal_proto::worker::v1 as proto;
use futures_util::future::BoxFuture;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use super::{Context, Failed, arguments};

type StepFuture<T> = BoxFuture<'static, Result<T, Failed>>;
type StepFunction<T> = Box<dyn Fn(Context, StepInput) -> StepFuture<T> + Send + Sync>;

/// The inputs of a step's function as JSON: the resource's arguments, and the result of an earlier
/// call. A field is `null` if that input is not available.
#[derive(Debug, Clone, Default)]
pub(super) struct StepInput {
    pub(super) arguments: Value,
    pub(super) result: Value,
}

/// The functions that create, read, update and delete the objects of a custom resource type.
///
/// `Arguments` is a struct with a field for each property of the type. The cluster checks templates
/// against these fields, and rejects a misspelled property.
///
/// `Made` is the value that the create function returns. Templates read that value with `get_attr`,
/// and the other functions receive it as an argument.
pub struct Step<Arguments, Made> {
    pub(super) functions: StepFunctions,
    _types: PhantomData<fn(Arguments) -> Made>,
}

/// What happens to an interrupted create whose outcome `read` cannot show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WhenLost {
    RepeatOnRequest,
    Repeat,
    Hold,
}

pub(super) struct StepFunctions {
    pub(super) schema: proto::Type,
    pub(super) secret: Vec<String>,
    pub(super) when_lost: WhenLost,
    pub(super) undoes_existing: bool,
    pub(super) create: StepFunction<Value>,
    pub(super) update: Option<StepFunction<Value>>,
    pub(super) undo: Option<StepFunction<()>>,
    pub(super) read: Option<StepFunction<Option<Value>>>,
}

impl<Arguments, Made> Step<Arguments, Made>
where
    Arguments: DeserializeOwned + Send + 'static,
    Made: Serialize + DeserializeOwned + Send + 'static,
{
    /// Creates a step from its create function. If the worker dies during a call, the next apply
    /// runs the function again with the same [`Context::key`]. See [`Self::repeat_when_lost`].
    pub fn new<F, R>(create: F) -> Self
    where
        F: Fn(Context, Arguments) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Made, Failed>> + Send + 'static,
    {
        let create = erase_types(
            move |ctx, input| Ok(create(ctx, deserialize_arguments(input.arguments)?)),
            serialize_result,
        );
        Self {
            functions: StepFunctions {
                schema: arguments::derive_schema::<Arguments>(),
                secret: Vec::new(),
                when_lost: WhenLost::RepeatOnRequest,
                undoes_existing: false,
                create,
                update: None,
                undo: None,
                read: None,
            },
            _types: PhantomData,
        }
    }

    /// Sets the function that undoes the step when its resource is deleted. By default, deletion
    /// has no effect.
    #[must_use]
    pub fn undo<F, R>(mut self, undo: F) -> Self
    where
        F: Fn(Context, Made) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), Failed>> + Send + 'static,
    {
        let undo = erase_types(
            move |ctx, input| Ok(undo(ctx, deserialize_result(input.result)?)),
            Ok,
        );
        self.functions.undo = Some(undo);
        self.functions.schema.undoes = true;
        self
    }

    /// Lets a rollback undo the step even if `read` found the object, or failed, before the create.
    /// Use this for a step that edits an existing object, or whose `read` works only afterwards.
    #[must_use]
    pub fn undo_existing(mut self) -> Self {
        self.functions.undoes_existing = true;
        self
    }

    /// Sets the function that reads the object's current state. The function must return `None` if
    /// the object does not exist.
    ///
    /// Anneal calls the function periodically to detect drift. Anneal also calls the function when
    /// it cannot tell whether an earlier call succeeded. After an interrupted create, no result has
    /// been stored yet, so the function must find the object without that result.
    ///
    /// The function also runs before each create. Unless it then returns `None`, a failed create
    /// stays failed whatever the function finds afterwards, and a rollback spares the object. An
    /// object that existed beforehand does not complete an interrupted create either.
    #[must_use]
    pub fn read<F, R>(mut self, read: F) -> Self
    where
        F: Fn(Context, Arguments, Option<Made>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Option<Made>, Failed>> + Send + 'static,
    {
        let start = move |ctx, input: StepInput| {
            let result = match input.result {
                Value::Null => None,
                result => Some(deserialize_result(result)?),
            };
            Ok(read(ctx, deserialize_arguments(input.arguments)?, result))
        };
        let read = erase_types(start, |found: Option<Made>| {
            found.map(serialize_result).transpose()
        });
        self.functions.read = Some(read);
        self.functions.schema.reads = true;
        self
    }

    /// Sets the function that updates the object in place when its arguments change. Without this
    /// function, Anneal replaces the object: it creates a new object, and calls `undo` on the old
    /// object.
    #[must_use]
    pub fn change<F, R>(mut self, change: F) -> Self
    where
        F: Fn(Context, Arguments, Made) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Made, Failed>> + Send + 'static,
    {
        let start = move |ctx, input: StepInput| {
            let arguments = deserialize_arguments(input.arguments)?;
            Ok(change(ctx, arguments, deserialize_result(input.result)?))
        };
        self.functions.update = Some(erase_types(start, serialize_result));
        for property in &mut self.functions.schema.properties {
            property.in_place = true;
        }
        self
    }

    /// Declares that the step's objects hold no data, so that Anneal may undo or replace them
    /// without the operator's consent, for example to repair drift.
    #[must_use]
    pub fn stateless(mut self) -> Self {
        self.functions.schema.stateless = true;
        self
    }

    /// Sets the description shown by `anneal provider show`.
    #[must_use]
    pub fn about(mut self, text: &str) -> Self {
        text.clone_into(&mut self.functions.schema.description);
        self
    }

    /// Marks the named arguments and result fields as secret, so that they are redacted.
    #[must_use]
    pub fn secret(mut self, names: &[&str]) -> Self {
        self.functions.secret = names.iter().map(|&name| name.to_owned()).collect();
        for property in &mut self.functions.schema.properties {
            property.secret = names.contains(&property.name.as_str());
        }
        self
    }

    /// Sets the timeout for each call.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.functions.schema.timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        self
    }

    /// Limits the number of concurrent calls for this type across all workers.
    #[must_use]
    pub fn concurrency(mut self, limit: u32) -> Self {
        self.functions.schema.calls_at_a_time = limit;
        self
    }

    /// Declares that an interrupted create is safe to repeat with the same [`Context::key`].
    ///
    /// Without a `read` function, Anneal cannot find out whether such a create succeeded. By
    /// default, the resource then fails, and the next apply repeats the create.
    #[must_use]
    pub fn repeat_when_lost(mut self) -> Self {
        self.functions.when_lost = WhenLost::Repeat;
        self
    }

    /// Prevents even the next apply from repeating an interrupted create whose outcome `read`
    /// cannot show. The resource is put on hold until an operator states whether the object exists.
    #[must_use]
    pub fn hold_when_lost(mut self) -> Self {
        self.functions.when_lost = WhenLost::Hold;
        self
    }
}

impl StepFunctions {
    /// Returns whether a rollback must spare an object that may be older than its create.
    pub(super) fn spares_existing(&self) -> bool {
        self.undo.is_some() && !self.undoes_existing && !self.schema.stateless
    }
}

/// Wraps a typed step function so that its input and output are JSON.
fn erase_types<T, U, R>(
    start: impl Fn(Context, StepInput) -> Result<R, Failed> + Send + Sync + 'static,
    finish: impl Fn(T) -> Result<U, Failed> + Copy + Send + Sync + 'static,
) -> StepFunction<U>
where
    R: Future<Output = Result<T, Failed>> + Send + 'static,
    U: Send + 'static,
{
    Box::new(move |ctx, input| match start(ctx, input) {
        Ok(future) => Box::pin(async move { finish(future.await?) }),
        Err(failed) => Box::pin(async { Err(failed) }),
    })
}

fn serialize_result(result: impl Serialize) -> Result<Value, Failed> {
    serde_json::to_value(result).map_err(|error| {
        Failed::give_up(format!(
            "failed to serialize the step's result as JSON: {error}"
        ))
    })
}

fn deserialize_arguments<T: DeserializeOwned>(arguments: Value) -> Result<T, Failed> {
    let input = match arguments {
        Value::Object(input) => input,
        _ => Map::new(),
    };
    // Drop `null` properties before deserializing, because templates treat `null` as an omitted
    // property.
    let input = input.into_iter().filter(|(_, value)| !value.is_null());
    serde_json::from_value(Value::Object(input.collect())).map_err(|error| {
        Failed::give_up(format!(
            "failed to deserialize the step's arguments: {error}"
        ))
    })
}

fn deserialize_result<T: DeserializeOwned>(result: Value) -> Result<T, Failed> {
    serde_json::from_value(result).map_err(|error| {
        Failed::give_up(format!(
            "failed to deserialize the step's stored result: {error}"
        ))
    })
}
