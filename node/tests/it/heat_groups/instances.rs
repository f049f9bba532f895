//! Tests for groups that have a launch configuration.

use super::*;

const TEMPLATE: &str = "
AWSTemplateFormatVersion: '2010-09-09'
Parameters: { Data: { Type: String, Default: one }, Zone: { Type: String, Default: nova } }
Resources:
  Group:
    Type: AWS::AutoScaling::AutoScalingGroup
    UpdatePolicy:
      AutoScalingRollingUpdate: { MaxBatchSize: '2', MinInstancesInService: '2', PauseTime: PT0S }
    Properties:
      AvailabilityZones: [{ Ref: Zone }]
      LaunchConfigurationName: { Ref: Launch }
      MinSize: '2'
      MaxSize: '3'
  Fixed:
    Type: OS::Heat::InstanceGroup
    Properties: { AvailabilityZones: [nova], LaunchConfigurationName: { Ref: Launch }, Size: '1' }
  Launch:
    Type: AWS::AutoScaling::LaunchConfiguration
    Properties: { ImageId: tiny, InstanceType: small, UserData: { Ref: Data } }
  More:
    Type: AWS::AutoScaling::ScalingPolicy
    Properties:
      AutoScalingGroupName: { Ref: Group }
      AdjustmentType: ChangeInCapacity
      ScalingAdjustment: '5'
Outputs:
  group: { Value: { 'Fn::GetAtt': [Group, InstanceList] } }
  fixed: { Value: { 'Fn::GetAtt': [Fixed, InstanceList] } }
  launch: { Value: { Ref: Launch } }
";

const INSTANCE: &str = "
parameters:
  ImageId: { type: string }
  InstanceType: { type: string }
  UserData: { type: string }
  Tags: { type: comma_delimited_list }
resources:
  vm: { type: OS::Heat::Value, properties: { value: { get_param: UserData } } }
outputs:
  PublicIp: { value: { get_attr: [vm, value] } }
";

async fn create() -> Heat {
    Heat::create(json!({
        "template": TEMPLATE,
        "environment": { "resource_registry": { "AWS::EC2::Instance": "instance.yaml" } },
        "files": { "instance.yaml": template(INSTANCE) },
    }))
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn members_follow_their_launch_configuration_and_scaling_policy() {
    let heat = create().await;
    let created = heat.until("CREATE_COMPLETE").await;
    assert_eq!(output(&created, "group"), "one,one");
    let signal = format!("POST {}/resources/More/signal", heat.root);
    heat.send(&signal, json!({})).await;
    let group = heat.nested(&heat.root, "Group").await;
    // An update would first replace a member that is still being created.
    eventually_async("the group has grown", async || {
        heat.list(&group, "resource_status").await == ["CREATE_COMPLETE"; 3]
    })
    .await;

    let changed = json!({ "parameters": { "Data": "two" } });
    let updated = heat.update(&heat.root, changed).await;
    assert_eq!(output(&updated, "group"), "two,two,two");
    assert_eq!(output(&updated, "fixed"), "two");
    assert_ne!(output(&updated, "launch"), output(&created, "launch"));
    let names = heat.list(&group, "resource_name").await;
    assert!(
        names[0].starts_with("1-") && names[2].starts_with("3-"),
        "{names:?}"
    );
    let states = heat.list(&group, "resource_status").await;
    assert_eq!(states, ["UPDATE_COMPLETE"; 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_availability_zones_replace_the_group_unless_restricted() {
    let heat = create().await;
    heat.until("CREATE_COMPLETE").await;
    let group = heat.nested(&heat.root, "Group").await;
    let fixed = heat.nested(&heat.root, "Fixed").await;
    let before = heat.list(&group, "resource_name").await;

    let guards = json!({ "resources": { "Group": { "restricted_actions": "replace" } } });
    let mut change = json!({ "parameters": { "Zone": "east" } });
    let mut restricted = change.clone();
    restricted["environment"] = json!({ "resource_registry": guards });
    let (status, body) = call(&heat.world, &format!("PATCH {}", heat.root), restricted).await;
    assert_eq!(status, 400, "{body}");
    assert!(body.to_string().contains("replaces the group"), "{body}");

    heat.update(&heat.root, change.clone()).await;
    let replaced = heat.nested(&heat.root, "Group").await;
    assert_ne!(replaced, group);
    assert_eq!(heat.nested(&heat.root, "Fixed").await, fixed);
    let after = heat.list(&replaced, "resource_name").await;
    assert_eq!(after.len(), 2);
    assert!(after.iter().all(|it| !before.contains(it)), "{after:?}");

    change["timeout_mins"] = 30.into();
    heat.update(&heat.root, change).await;
    assert_eq!(heat.nested(&heat.root, "Group").await, replaced);
    assert_eq!(heat.list(&replaced, "resource_name").await, after);
}
