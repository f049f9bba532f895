//! Lifecycle tests of the Keystone resource types.

use serde_json::{Value, json};

use super::{lifecycle, unique_name};
use crate::support::{Cloud, format_differences, found};

#[tokio::test]
async fn identity_and_role_assignment_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    let named = |word: &str| unique_name(&cloud, word);
    let domain = lifecycle(
        "OS::Keystone::Domain",
        json!({ "name": named("domain") }),
        json!({ "description": "of a test" }),
        json!({ "name": named("domain"), "enabled": true }),
        json!({}),
    );
    let in_domain = domain.create_and_update(&cloud).await;
    let project = lifecycle(
        "OS::Keystone::Project",
        json!({ "domain": named("domain") }),
        json!({ "tags": ["a"], "enabled": false }),
        json!({ "tags": ["a"], "enabled": false, "domain_id": in_domain.physical_id }),
        json!({}),
    );
    let in_project = project.create_and_update(&cloud).await;
    let role = lifecycle(
        "OS::Keystone::Role",
        json!({ "name": named("role") }),
        json!({ "name": named("role-2") }),
        json!({ "name": named("role-2") }),
        json!({ "domain": in_domain.physical_id }),
    );
    let as_role = role.create_and_update(&cloud).await;
    let on_project = json!({ "role": named("role-2"), "project": in_project.physical_id });
    let on_domain = json!({ "role": as_role.physical_id, "domain": in_domain.physical_id });
    let group = lifecycle(
        "OS::Keystone::Group",
        json!({ "domain": in_domain.physical_id, "roles": [on_project] }),
        json!({ "roles": [on_domain], "description": "some" }),
        json!({ "domain_id": in_domain.physical_id }),
        json!({}),
    );
    let in_group = group.create_and_update(&cloud).await;
    let user = lifecycle(
        "OS::Keystone::User",
        json!({ "domain": in_domain.physical_id, "password": "Secret-1", "groups": [in_group.physical_id] }),
        json!({ "email": "me@example.org", "groups": [], "password": "Secret-2" }),
        json!({ "email": "me@example.org", "enabled": true }),
        json!({}),
    );
    let created_user = user.create_and_update(&cloud).await;
    let granted = |grant: &Value| {
        let (place, id) = match grant.get("project") {
            Some(project) => ("projects", project),
            None => ("domains", &grant["domain"]),
        };
        let id = id.as_str().expect("the ID is a string");
        json!({ format!("{place}/{id} {}", as_role.physical_id): true })
    };
    for (type_name, word, holder) in [
        ("OS::Keystone::UserRoleAssignment", "user", &created_user),
        ("OS::Keystone::GroupRoleAssignment", "group", &in_group),
    ] {
        let roles = lifecycle(
            type_name,
            json!({ word: holder.physical_id, "roles": [on_domain] }),
            json!({ "roles": [on_project] }),
            json!({ "joined": granted(&on_project) }),
            json!({}),
        );
        let object = roles.create_and_update(&cloud).await;
        cloud.delete(type_name, type_name, &object).await;
        let left = found(cloud.read(type_name, type_name, &object).await);
        assert_eq!(
            format_differences(&left).len(),
            1,
            "{type_name}: the role assignment should be removed"
        );
    }
    user.delete(&cloud, &created_user).await;
    group.delete(&cloud, &in_group).await;
    role.delete(&cloud, &as_role).await;
    project.delete(&cloud, &in_project).await;
    domain.delete(&cloud, &in_domain).await;
}

#[tokio::test]
async fn region_service_and_endpoint_lifecycle() {
    let cloud = Cloud::start_as_admin().await;
    let region = lifecycle(
        "OS::Keystone::Region",
        json!({ "id": unique_name(&cloud, "region") }),
        json!({ "description": "far away" }),
        json!({ "id": unique_name(&cloud, "region") }),
        json!({ "id": "another" }),
    );
    let far = region.create_and_update(&cloud).await;
    let service = lifecycle(
        "OS::Keystone::Service",
        json!({ "type": "test" }),
        json!({ "name": unique_name(&cloud, "service"), "enabled": false }),
        json!({ "name": unique_name(&cloud, "service"), "type": "test", "enabled": false }),
        json!({}),
    );
    let tested = service.create_and_update(&cloud).await;
    lifecycle(
        "OS::Keystone::Endpoint",
        json!({ "service": unique_name(&cloud, "service"), "region": far.physical_id, "interface": "public", "url": "http://127.0.0.1/1" }),
        json!({ "url": "http://127.0.0.1/2" }),
        json!({ "url": "http://127.0.0.1/2", "service_id": tested.physical_id, "region_id": far.physical_id }),
        json!({}),
    )
    .run(&cloud)
    .await;
    service.delete(&cloud, &tested).await;
    region.delete(&cloud, &far).await;
}
