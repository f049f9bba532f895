//! Aodh (alarming) resource types.
//!
//! All types are alarms in the same collection, and differ only in their rule (see `fields.rs`).
//! Aodh has no partial update, so an update sends the current alarm with the changes applied.

mod fields;

use std::collections::BTreeSet;

use anneal_provider_core::{
    Diagnostic, Failure, PropertyPath, TypeSchema, Values, is_physical_name_of, physical_name,
};
use async_trait::async_trait;
use serde_json::{Value, json};

use self::fields::{ACTION_LISTS, AlarmFields};
use crate::cloud::Service;
use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::find::ReferenceKind;
use crate::cloud::listing::{Collection, malformed};
use crate::object::compare::{Comparison, mismatch};
use crate::object::descriptor::{TypeDescriptor, id, resolve_ids};
use crate::object::tag::{TagLocation, strip_tag};
use crate::object::{Call, Leftovers, ResourceType, UpdateOutcome};

const ALARMS: Collection = Collection::plain(Service::Alarming, "alarms", "", "");

const BY_RESOURCE: &str = "gnocchi_resources_threshold";
const BY_METRICS: &str = "gnocchi_aggregation_by_metrics_threshold";
const BY_RESOURCES: &str = "gnocchi_aggregation_by_resources_threshold";

/// Pairs of resource type and Aodh's alarm type. The `OS::Ceilometer` and `OS::Metering` names are
/// aliases from Heat's default environment.
const TYPES: [(&str, &str); 13] = [
    ("OS::Aodh::Alarm", "threshold"),
    ("OS::Aodh::CompositeAlarm", "composite"),
    ("OS::Aodh::EventAlarm", "event"),
    ("OS::Aodh::GnocchiAggregationByMetricsAlarm", BY_METRICS),
    ("OS::Aodh::GnocchiAggregationByResourcesAlarm", BY_RESOURCES),
    ("OS::Aodh::GnocchiResourcesAlarm", BY_RESOURCE),
    (
        "OS::Aodh::LBMemberHealthAlarm",
        "loadbalancer_member_health",
    ),
    ("OS::Aodh::PrometheusAlarm", "prometheus"),
    ("OS::Ceilometer::Alarm", "threshold"),
    (
        "OS::Ceilometer::GnocchiAggregationByMetricsAlarm",
        BY_METRICS,
    ),
    (
        "OS::Ceilometer::GnocchiAggregationByResourcesAlarm",
        BY_RESOURCES,
    ),
    ("OS::Ceilometer::GnocchiResourcesAlarm", BY_RESOURCE),
    ("OS::Metering::Alarm", "threshold"),
];

/// Returns the Aodh resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let alarm = |(type_name, alarm_type)| -> Box<dyn ResourceType> {
        Box::new(Alarm {
            descriptor: TypeDescriptor::plain(type_name, ALARMS, TagLocation::Description),
            fields: AlarmFields { alarm_type },
        })
    };
    TYPES.into_iter().map(alarm).collect()
}

struct Alarm {
    descriptor: TypeDescriptor,
    fields: AlarmFields,
}

/// Copies Aodh's `alarm_id` field to `id`, where the code shared by all resource types looks for an
/// object's ID.
fn with_id(mut alarm: Value) -> Value {
    if let Some(id) = alarm.get("alarm_id").cloned() {
        alarm["id"] = id;
    }
    alarm
}

/// Returns `properties` with the name of a load balancer pool resolved to its ID.
async fn resolved(call: &Call<'_>, properties: &Values) -> Result<Values, Failure> {
    let mut properties = properties.clone();
    if let Some(pool) = properties.get_mut("pool") {
        *pool = resolve_ids(call, ReferenceKind::Pool, pool).await?;
    }
    Ok(properties)
}

/// Lists the project's alarms. Aodh paginates only on request.
async fn list(call: &Call<'_>, query: &str) -> Result<Vec<Value>, Failure> {
    let path = format!("{}?{query}", ALARMS.path);
    match call.send(ServiceRequest::get(ALARMS.service, path)).await? {
        Value::Array(alarms) => Ok(alarms.into_iter().map(with_id).collect()),
        _ => Err(malformed(&ALARMS, "the response is not a list of alarms")),
    }
}

impl Alarm {
    /// Replaces the alarm with `body`, adding the ownership tag.
    async fn put(&self, call: &Call<'_>, id: &str, mut body: Values) -> Result<(), Failure> {
        self.descriptor.tag.add_to(call.ctx, &mut body);
        let body = Value::Object(body);
        let request = ServiceRequest::put(ALARMS.service, ALARMS.object_path(id), &body);
        call.send(request).await.map(drop)
    }
}

#[async_trait]
impl ResourceType for Alarm {
    fn descriptor(&self) -> &TypeDescriptor {
        &self.descriptor
    }

    fn complete_schema(&self, schema: &mut TypeSchema) {
        schema.stateful = false;
        schema.suspends = true;
    }

    fn check(&self, properties: &Values, _unknown: &[PropertyPath]) -> Vec<Diagnostic> {
        let is_name = |action: &Value| {
            let action = action.as_str();
            action.is_some_and(|action| !action.is_empty() && !action.contains(':'))
        };
        let has_name = |list: &&str| {
            let actions = properties.get(*list).and_then(Value::as_array);
            actions.is_some_and(|actions| actions.iter().any(is_name))
        };
        let diagnostic = |list: &str| Diagnostic {
            message: "each action must be a URL; to trigger a scaling policy, use \
                      `{get_attr: [POLICY, signal_url]}`"
                .to_owned(),
            path: PropertyPath::property(list),
        };
        let lists = ACTION_LISTS.map(|(actions, _)| actions).into_iter();
        lists.filter(has_name).map(diagnostic).collect()
    }

    fn apply_suspension(&self, properties: &mut Values) {
        properties.insert("enabled".to_owned(), false.into());
    }

    async fn create(&self, call: &Call<'_>, properties: &Values) -> Result<Value, Failure> {
        let properties = resolved(call, properties).await?;
        let mut body = self.fields.new_alarm(&physical_name(call.ctx));
        for name in properties.keys() {
            self.fields.write(&mut body, &properties, name);
        }
        self.descriptor.tag.add_to(call.ctx, &mut body);
        let body = Value::Object(body);
        let request = ServiceRequest::post(ALARMS.service, ALARMS.path, &body);
        call.send(request).await.map(with_id)
    }

    async fn change(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        changed: &BTreeSet<String>,
    ) -> Result<UpdateOutcome, Failure> {
        let properties = resolved(call, properties).await?;
        let mut body = self.fields.editable(object);
        for name in changed {
            self.fields.write(&mut body, &properties, name);
        }
        self.put(call, id(object)?, body).await?;
        Ok(UpdateOutcome::Applied)
    }

    async fn read(&self, call: &Call<'_>, id: &str) -> Result<Option<Value>, Failure> {
        let request = ServiceRequest::get(ALARMS.service, ALARMS.object_path(id));
        let response = call.cloud.execute(call.ctx, request).await?;
        Ok(response.into_optional_body()?.map(with_id))
    }

    async fn find(
        &self,
        call: &Call<'_>,
        _properties: Option<&Values>,
    ) -> Result<Option<String>, Failure> {
        let name = url_encode(&physical_name(call.ctx));
        let mut alarms = list(call, &format!("q.field=name&q.op=eq&q.value={name}")).await?;
        if alarms.is_empty() {
            // No alarm has the expected name. The name derives from the resource's name, which may
            // have changed since the interrupted create. Search all alarms for the ownership tag
            // instead.
            alarms = list(call, "").await?;
        }
        crate::object::tag::find_owned(self, call, None, &alarms).await
    }

    fn observed_value(&self, object: &Value, property: &str) -> Option<Value> {
        self.fields.read(object, property)
    }

    async fn import_id(
        &self,
        call: &Call<'_>,
        given: &str,
        _properties: &Values,
    ) -> Result<Option<String>, Failure> {
        let alarm = self.read(call, given).await?;
        let alarm = alarm.filter(|alarm| alarm["type"] == self.fields.alarm_type);
        Ok(alarm.map(|_| given.to_owned()))
    }

    async fn compare(
        &self,
        call: &Call<'_>,
        object: &Value,
        properties: &Values,
        name: &str,
    ) -> Comparison {
        if !properties.contains_key(name) {
            return Ok(None);
        }
        let mut declared = Values::new();
        let properties = resolved(call, properties).await?;
        self.fields.write(&mut declared, &properties, name);
        let desired = self.fields.read(&json!(declared), name);
        let values = desired.zip(self.fields.read(object, name));
        Ok(values.and_then(|(desired, found)| mismatch(name, &desired, &found)))
    }

    async fn write_tag(&self, call: &Call<'_>, object: &Value) -> Result<(), Failure> {
        let body = self.fields.editable(object);
        self.put(call, id(object)?, body).await
    }

    async fn leftovers(&self, call: &Call<'_>, _properties: &Values) -> Result<Leftovers, Failure> {
        // Adoption recognizes an object by the name that Anneal generated for it. Templates cannot
        // name an alarm, and for such types adoption expects the generated name in `description`.
        // Aodh stores it in `name`, so copy it into the `description` of each returned alarm, in
        // front of the ownership tag.
        let labelled = |mut alarm: Value| {
            let name = alarm["name"].as_str()?;
            let description = alarm["description"].as_str()?;
            let tag = description.strip_prefix(strip_tag(description))?;
            let label = is_physical_name_of(call.ctx, name).then(|| format!("{name}{tag}"))?;
            alarm["description"] = label.into();
            Some(alarm)
        };
        let alarms = list(call, "").await?.into_iter();
        Ok(Leftovers::Candidates(alarms.filter_map(labelled).collect()))
    }
}
