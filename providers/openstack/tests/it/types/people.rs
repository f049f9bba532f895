//! Who may do what, and where services are.

use serde_json::{Value, json};

use super::{life, own};
use crate::support::{Cloud, found, told};

#[tokio::test]
async fn who_may_do_what() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    let named = |word: &str| own(&cloud, word);
    let domain = life(
        "OS::Keystone::Domain",
        json!({ "name": named("domain") }),
        json!({ "description": "of a test" }),
        json!({ "name": named("domain"), "enabled": true }),
        json!({}),
    );
    let in_domain = domain.lived(&cloud).await;
    let project = life(
        "OS::Keystone::Project",
        json!({ "domain": named("domain") }),
        json!({ "tags": ["a"], "enabled": false }),
        json!({ "tags": ["a"], "enabled": false, "domain_id": in_domain.physical_id }),
        json!({}),
    );
    let in_project = project.lived(&cloud).await;
    let role = life(
        "OS::Keystone::Role",
        json!({ "name": named("role") }),
        json!({ "name": named("role-2") }),
        json!({ "name": named("role-2") }),
        json!({ "domain": in_domain.physical_id }),
    );
    let as_role = role.lived(&cloud).await;
    let on_project = json!({ "role": named("role-2"), "project": in_project.physical_id });
    let on_domain = json!({ "role": as_role.physical_id, "domain": in_domain.physical_id });
    let group = life(
        "OS::Keystone::Group",
        json!({ "domain": in_domain.physical_id, "roles": [on_project] }),
        json!({ "roles": [on_domain], "description": "some" }),
        json!({ "domain_id": in_domain.physical_id }),
        json!({}),
    );
    let in_group = group.lived(&cloud).await;
    let user = life(
        "OS::Keystone::User",
        json!({ "domain": in_domain.physical_id, "password": "Secret-1", "groups": [in_group.physical_id] }),
        json!({ "email": "me@example.org", "groups": [], "password": "Secret-2" }),
        json!({ "email": "me@example.org", "enabled": true }),
        json!({}),
    );
    let someone = user.lived(&cloud).await;
    let granted = |grant: &Value| {
        let (place, id) = match grant.get("project") {
            Some(project) => ("projects", project),
            None => ("domains", &grant["domain"]),
        };
        let id = id.as_str().expect("an id");
        json!({ format!("{place}/{id} {}", as_role.physical_id): true })
    };
    for (type_name, word, holder) in [
        ("OS::Keystone::UserRoleAssignment", "user", &someone),
        ("OS::Keystone::GroupRoleAssignment", "group", &in_group),
    ] {
        let roles = life(
            type_name,
            json!({ word: holder.physical_id, "roles": [on_domain] }),
            json!({ "roles": [on_project] }),
            json!({ "joined": granted(&on_project) }),
            json!({}),
        );
        let made = roles.lived(&cloud).await;
        cloud.delete(type_name, type_name, &made).await;
        let left = found(cloud.read(type_name, type_name, &made).await);
        assert_eq!(
            told(&left).len(),
            1,
            "{type_name}: nothing is granted any more"
        );
    }
    user.end(&cloud, &someone).await;
    group.end(&cloud, &in_group).await;
    role.end(&cloud, &as_role).await;
    project.end(&cloud, &in_project).await;
    domain.end(&cloud, &in_domain).await;
}

#[tokio::test]
async fn where_services_are() {
    let Some(cloud) = Cloud::of_admin().await else {
        return;
    };
    let region = life(
        "OS::Keystone::Region",
        json!({ "id": own(&cloud, "region") }),
        json!({ "description": "far away" }),
        json!({ "id": own(&cloud, "region") }),
        json!({ "id": "another" }),
    );
    let far = region.lived(&cloud).await;
    let service = life(
        "OS::Keystone::Service",
        json!({ "type": "test" }),
        json!({ "name": own(&cloud, "service"), "enabled": false }),
        json!({ "name": own(&cloud, "service"), "type": "test", "enabled": false }),
        json!({}),
    );
    let tested = service.lived(&cloud).await;
    life(
        "OS::Keystone::Endpoint",
        json!({ "service": own(&cloud, "service"), "region": far.physical_id, "interface": "public", "url": "http://127.0.0.1/1" }),
        json!({ "url": "http://127.0.0.1/2" }),
        json!({ "url": "http://127.0.0.1/2", "service_id": tested.physical_id, "region_id": far.physical_id }),
        json!({}),
    )
    .live(&cloud)
    .await;
    service.end(&cloud, &tested).await;
    region.end(&cloud, &far).await;
}
