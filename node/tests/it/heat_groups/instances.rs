//! Tests for groups that have a launch configuration.

use super::*;

const TEMPLATE: &str = "
AWSTemplateFormatVersion: '2010-09-09'
Parameters: { Data: { Type: String, Default: one } }
Resources:
  Group:
    Type: AWS::AutoScaling::AutoScalingGroup
    UpdatePolicy: { AutoScalingRollingUpdate: { MaxBatchSize: '2', PauseTime: PT0S } }
    Properties:
      AvailabilityZones: [nova]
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

#[tokio::test(flavor = "multi_thread")]
async fn members_follow_their_launch_configuration_and_scaling_policy() {
    let heat = Heat::create(json!({
        "template": TEMPLATE,
        "environment": { "resource_registry": { "AWS::EC2::Instance": "instance.yaml" } },
        "files": { "instance.yaml": template(INSTANCE) },
    }))
    .await;
    let created = heat.until("CREATE_COMPLETE").await;
    assert_eq!(output(&created, "group"), "one,one");
    let signal = format!("POST {}/resources/More/signal", heat.root);
    heat.send(&signal, json!({})).await;
    let group = heat.nested(&heat.root, "Group").await;
    eventually_async("the group grows", async || {
        heat.list(&group, "resource_name").await.len() == 3
    })
    .await;

    let changed = json!({ "parameters": { "Data": "two" } });
    let updated = heat.update(&heat.root, changed).await;
    assert_eq!(output(&updated, "group"), "two,two,two");
    assert_eq!(output(&updated, "fixed"), "two");
    assert_ne!(output(&updated, "launch"), output(&created, "launch"));
}
