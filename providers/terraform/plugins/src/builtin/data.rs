//! `terraform_data`: stores its `input`, and is replaced when `triggers_replace` changes.

use std::sync::{Arc, LazyLock};

use anneal_provider_core::{
    AcceptRequest, Accepted, Applied, CallContext, Failure, Found, ImportRequest, ObjectState,
    Observed, PlanRequest, PlannedAction, Prior, PropertyPath, Values, hosted_id, shown_id,
};
use bytes::Bytes;
use prost::Message as _;

use super::{Source, build_schema, config};
use crate::digest::digest;
use crate::portable::PortableState;
use crate::reserved::{dynamic_types, report_types, set_property};
use crate::schema::{ID, Schema};
use crate::stored::StoredObject;
use crate::value::{Malformed, Type, Value, ValueExt as _, null};

pub(super) const NAME: &str = "terraform_data";
const INPUT: &str = "input";
const OUTPUT: &str = "output";
const TRIGGERS: &str = "triggers_replace";

pub(super) static SCHEMA: LazyLock<Arc<Schema>> = LazyLock::new(|| {
    let attributes = [
        (ID, Type::String, Source::Computed),
        (INPUT, Type::Dynamic, Source::Optional),
        (OUTPUT, Type::Dynamic, Source::Computed),
        (TRIGGERS, Type::Dynamic, Source::Optional),
    ];
    build_schema("Stores a value in the state.", attributes)
});
static STATE_TYPE: LazyLock<Type> = LazyLock::new(|| SCHEMA.block.implied_type());

/// A `terraform_data` object. `state` holds the decoded attributes. `record` is the stored form,
/// which includes whether the object is tainted.
struct DataObject {
    state: Value,
    record: StoredObject,
}

fn malformed(error: &Malformed) -> Failure {
    Failure::refused(format!("{NAME}: invalid state: {error}"))
}

impl DataObject {
    fn new(id: &Value, config: &Value) -> Self {
        let input = config.part(INPUT);
        let output = if input.is_null() { null() } else { input };
        Self::with_output(id, config, output)
    }

    fn with_output(id: &Value, config: &Value, output: &Value) -> Self {
        let attributes = [
            (ID, id),
            (INPUT, config.part(INPUT)),
            (OUTPUT, output),
            (TRIGGERS, config.part(TRIGGERS)),
        ];
        Self {
            state: Value::object(attributes.map(|(name, value)| (name, value.clone()))),
            record: StoredObject::default(),
        }
    }

    fn decode(record: StoredObject) -> Result<Self, Failure> {
        let state = Value::from_state(record.state.as_bytes(), &STATE_TYPE);
        let state = state.map_err(|error| malformed(&error))?;
        Ok(Self { state, record })
    }

    /// Decodes the object from the instance's private data. If there is no private data, as after
    /// `anneal resource resolve`, returns an object that has only an id.
    fn load(prior: Prior<'_>) -> Result<Option<Self>, Failure> {
        match StoredObject::from_private(prior.private)? {
            Some(record) => Self::decode(record).map(Some),
            None => Ok(prior.physical_id.map(Self::from_id)),
        }
    }

    fn from_id(physical_id: &str) -> Self {
        Self::new(&Value::string(shown_id(physical_id)), null())
    }

    fn action(&self, config: &Value) -> PlannedAction {
        let differs = |name| {
            // An imported state can have a typed null, which a definition cannot express.
            let (stored, configured) = (self.state.part(name), config.part(name));
            stored != configured && !(stored.is_null() && configured.is_null())
        };
        if self.record.is_tainted {
            let because = Vec::new();
            PlannedAction::Replace { because }
        } else if differs(TRIGGERS) {
            let because = vec![PropertyPath::property(TRIGGERS)];
            PlannedAction::Replace { because }
        } else if differs(INPUT) {
            let changed = vec![PropertyPath::property(INPUT)];
            PlannedAction::Update { changed }
        } else {
            PlannedAction::Nothing
        }
    }

    fn report(self, ctx: &CallContext) -> Result<ObjectState, Failure> {
        let state = self.state.to_state(&STATE_TYPE);
        let record = StoredObject {
            state: state.map_err(|error| malformed(&error))?,
            ..self.record
        };
        let entries = self.state.entries().iter();
        let mut attributes: Values = entries
            .map(|(name, value)| (name.to_string(), value.to_json()))
            .collect();
        report_types(&mut attributes, &STATE_TYPE, &self.state);
        let id = self.state.part(ID).as_str();
        Ok(ObjectState {
            physical_id: hosted_id(id.unwrap_or_default(), &ctx.instance_id),
            reference_id: id.map(str::to_owned),
            attributes,
            secret_attributes: Vec::new(),
            private: record.encode_to_vec().into(),
        })
    }
}

pub(super) fn plan(request: PlanRequest<'_>) -> Result<PlannedAction, Failure> {
    let config = config(&SCHEMA, request.properties, request.unknown)?;
    let object = request.prior.map(DataObject::load).transpose()?.flatten();
    Ok(object.map_or(PlannedAction::Create, |object| object.action(&config)))
}

/// Creates a `terraform_data` object.
///
/// The id is derived from the idempotency key, so repeating an interrupted create yields the same
/// id. This matters because provisioners may already have used the id.
pub(super) fn create(ctx: &CallContext, properties: &Values) -> Result<ObjectState, Failure> {
    let hex = digest([NAME.as_bytes(), ctx.idempotency_key.as_bytes()]);
    let uuid = [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &hex[group]);
    let config = config(&SCHEMA, properties, &[])?;
    DataObject::new(&Value::string(uuid.join("-")), &config).report(ctx)
}

pub(super) fn update(
    ctx: &CallContext,
    prior: Prior<'_>,
    properties: &Values,
) -> Result<Applied, Failure> {
    let config = config(&SCHEMA, properties, &[])?;
    let Some(object) = DataObject::load(prior)? else {
        return Ok(Applied::Gone);
    };
    let updated = match object.action(&config) {
        PlannedAction::Replace { because } => return Ok(Applied::NeedsReplace { because }),
        PlannedAction::Nothing => object,
        PlannedAction::Create | PlannedAction::Update { .. } => {
            DataObject::with_output(object.state.part(ID), &config, config.part(INPUT))
        }
    };
    updated.report(ctx).map(Applied::Done)
}

pub(super) fn read(ctx: &CallContext, prior: Prior<'_>) -> Result<Observed, Failure> {
    let Some(object) = DataObject::load(prior)? else {
        return Ok(Observed::absent());
    };
    Ok(Observed::Present(Box::new(Found {
        as_aimed: !object.record.is_tainted,
        made: object.report(ctx)?,
        differences: Vec::new(),
    })))
}

/// Implements `ignore_changes` for `terraform_data`.
///
/// The type has no remote object to read, so the stored `input` and `triggers_replace` serve as the
/// actual values. These values differ from the last applied properties only after an import.
pub(super) fn accept(request: AcceptRequest<'_>) -> Result<Option<Accepted>, Failure> {
    let Some(object) = DataObject::load(request.prior)? else {
        return Ok(None);
    };
    let types = dynamic_types(&STATE_TYPE, &object.state).unwrap_or_default();
    let mut properties = request.applied().clone();
    let mut current = properties.clone();
    for name in [INPUT, TRIGGERS] {
        let of = types.get(name).cloned().unwrap_or_else(|| "dynamic".into());
        set_property(
            &mut current,
            name,
            object.state.part(name).to_json(),
            Some(&of),
        );
    }
    request.paths.copy(&current, &mut properties);
    let private = Bytes::copy_from_slice(request.prior.private);
    Ok(Some(Accepted {
        properties,
        private,
    }))
}

pub(super) fn import(
    ctx: &CallContext,
    request: ImportRequest<'_>,
) -> Result<ObjectState, Failure> {
    let object = match PortableState::read(request.private)? {
        Some(record) => DataObject::decode(record)?,
        None => DataObject::from_id(request.physical_id),
    };
    object.report(ctx)
}
