//! What a change would do, without doing it.

use anneal_proto::v1::{self, preview_item::Item};
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{
    change::stack_name,
    show::{object, whole},
    submission::{Extent, Submission},
};
use crate::{
    call::{Answer, Call, Object, answer, found},
    failure::Failure,
    nested::Stack,
    words::or,
};

/// What clients expect for the id of what is not there.
const NO_ID: &str = "None";
/// The lists of a preview of an update.
const CHANGES: [&str; 5] = ["unchanged", "updated", "replaced", "added", "deleted"];

/// `POST /stacks/preview`.
pub(crate) async fn create(call: Call) -> Answer {
    let body = call.body()?;
    let name = stack_name(&body)?;
    let submission = Submission::read(&call, body, &name, Extent::Create)?;
    let options = submission.header.options;
    let tags = submission.header.tags.clone().unwrap_or_default().tags;
    let (summary, resources) = preview(&call, submission).await?;
    let stack = v1::Stack {
        description: summary.description,
        parameters: summary.parameters,
        name,
        namespace: call.project.clone(),
        options,
        tags,
        action: "create".to_owned(),
        action_status: "complete".to_owned(),
        ..Default::default()
    };
    let mut stack = Stack::new(call.uids, stack);
    NO_ID.clone_into(&mut stack.uid);
    let mut shown = whole(&call, &stack, "");
    let resources = nested(&call, &stack, "", &resources);
    shown.insert("resources".to_owned(), resources.into());
    found("stack", shown)
}

/// The resources directly below a path; a nested stack is a list in the list.
fn nested(call: &Call, whole: &Stack, path: &str, all: &[v1::PreviewResource]) -> Vec<Value> {
    let own = all.iter().filter(|resource| {
        let own = resource.name.strip_prefix(path);
        own.is_some_and(|own| !own.contains('/'))
    });
    let shown = own.map(|resource| match resource.nests {
        true => nested(call, whole, &format!("{}/", resource.name), all).into(),
        false => previewed(call, whole, resource, all).into(),
    });
    shown.collect()
}

/// `PUT S/preview`.
pub(crate) async fn replace(call: Call) -> Answer {
    update(call, Extent::Replace).await
}

/// `PATCH S/preview`.
pub(crate) async fn alter(call: Call) -> Answer {
    update(call, Extent::Alter).await
}

async fn update(call: Call, extent: Extent) -> Answer {
    let stack = call.whole_stack().await?;
    let submission = Submission::read(&call, call.body()?, &stack.name, extent)?;
    let with_nested = call.flag("show_nested")?;
    let mut changes: Object = CHANGES
        .iter()
        .map(|list| ((*list).to_owned(), json!([])))
        .collect();
    let (_, resources) = preview(&call, submission).await?;
    let shown = resources
        .iter()
        .filter(|resource| with_nested || !resource.name.contains('/'));
    for resource in shown {
        let list = match &*resource.action {
            "create" => "added",
            "update" | "take_back" => "updated",
            "replace" => "replaced",
            "delete" => "deleted",
            _ => "unchanged",
        };
        if let Some(Value::Array(list)) = changes.get_mut(list) {
            list.push(previewed(&call, &stack, resource, &resources).into());
        }
    }
    Ok(answer(
        StatusCode::OK,
        &json!({ "resource_changes": changes }),
    ))
}

async fn preview(
    call: &Call,
    mut submission: Submission,
) -> Result<(v1::PreviewSummary, Vec<v1::PreviewResource>), Failure> {
    submission.header.in_full = true;
    let name = submission.header.name.clone();
    let failure = Failure::of_stack(&name);
    let items = call.member.stacks().preview(submission.chunks()).await;
    let mut items = items.map_err(&failure)?.into_inner();
    let (mut summary, mut resources) = (v1::PreviewSummary::default(), Vec::new());
    while let Some(item) = items.message().await.map_err(&failure)? {
        match item.item {
            Some(Item::Resource(resource)) => resources.push(resource),
            Some(Item::Summary(found)) => summary = found,
            None => {}
        }
    }
    Ok((summary, resources))
}

/// `all`: the resources of the whole stack.
fn previewed(
    call: &Call,
    whole: &Stack,
    resource: &v1::PreviewResource,
    all: &[v1::PreviewResource],
) -> Object {
    let mut stack = whole.around(call.uids, &resource.name);
    if whole.uid == NO_ID {
        NO_ID.clone_into(&mut stack.uid);
    }
    let name = stack.own_name(&resource.name).unwrap_or(&resource.name);
    let requires = |other: &&v1::PreviewResource| other.requires.contains(&resource.name);
    let required_by = all.iter().filter(requires);
    let required_by: Vec<&str> = required_by
        .filter_map(|other| stack.own_name(&other.name))
        .collect();
    let properties = serde_json::from_str(&resource.values_json);
    let properties = properties.unwrap_or_else(|_| json!({}));
    let of_stack = json!({
        "tenant": stack.namespace,
        "stack_name": stack.name,
        "stack_id": stack.uid,
        "path": "",
    });
    let mut own = of_stack.clone();
    own["path"] = format!("/resources/{name}").into();
    object(json!({
        "resource_name": name,
        "logical_resource_id": name,
        "physical_resource_id": "",
        "resource_type": or(&resource.declared_type, &resource.r#type),
        "resource_action": "INIT",
        "resource_status": "COMPLETE",
        "resource_status_reason": "",
        "creation_time": null,
        "updated_time": null,
        "required_by": required_by,
        "description": resource.description,
        "properties": properties,
        "attributes": {},
        "metadata": {},
        "stack_name": stack.name,
        "stack_identity": of_stack,
        "resource_identity": own,
    }))
}
