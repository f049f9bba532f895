//! A provider with two flavours, and templates that ask for others.

use std::sync::Mutex;

use anneal_provider::{
    Applied, ApplyRequest, CallContext, Failure, Kind, LookUpRequest, Observed, Plan, PlanRequest,
    ReadRequest,
};
use anneal_template::Hot;
use async_trait::async_trait;
use tokio::sync::Barrier;

use super::*;
use crate::submit::{Claim, Compiler, Received, Text};

/// Knows `small` and `large`. Answers when three ask at a time.
struct Cloud {
    schemas: Vec<TypeSchema>,
    asked: Mutex<Vec<String>>,
    three: Barrier,
}

impl Cloud {
    fn new() -> Self {
        let custom = |name: &str, constraint: &str| {
            let mut property = PropertySchema::new(name, &[Kind::String], "");
            property.constraints = vec![Constraint::Custom(constraint.to_owned())];
            property
        };
        let disk = vec![custom("image", "cloud.image")];
        let mut server = TypeSchema::new("Cloud::Server", "");
        server.properties = vec![
            custom("flavor", "cloud.flavor"),
            PropertySchema::new("disks", &[Kind::List], "").nested(Nested::ListOfKeys(disk)),
            custom("unheard", "cloud.unheard"),
        ];
        Self {
            schemas: vec![server],
            asked: Mutex::default(),
            three: Barrier::new(3),
        }
    }
}

#[async_trait]
impl Provider for Cloud {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn constraints(&self) -> &[&'static str] {
        &["cloud.flavor", "cloud.image"]
    }

    async fn check_constraint(&self, _: &Value, name: &str, value: &Value) -> Checked {
        self.asked.lock().unwrap().push(format!("{name} {value}"));
        self.three.wait().await;
        match (name, value.as_str()) {
            ("cloud.image", _) => Checked::NotKnown("the cloud is away".to_owned()),
            (_, Some("small" | "large")) => Checked::Fits,
            _ => Checked::Refused("there are small and large".to_owned()),
        }
    }

    async fn plan(&self, _: PlanRequest<'_>) -> Result<Plan, Failure> {
        Err(Failure::refused("nothing is done here"))
    }

    async fn apply(&self, _: &CallContext, _: ApplyRequest<'_>) -> Result<Applied, Failure> {
        Err(Failure::refused("nothing is done here"))
    }

    async fn read(&self, _: &CallContext, _: ReadRequest<'_>) -> Result<Observed, Failure> {
        Err(Failure::refused("nothing is done here"))
    }

    async fn look_up(
        &self,
        _: &CallContext,
        _: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        Err(Failure::refused("nothing is done here"))
    }
}

fn received(template: &str) -> Received {
    Received {
        header: v1::SubmitHeader {
            name: "web".to_owned(),
            ..Default::default()
        },
        document: Text {
            name: "t.yaml".to_owned(),
            data: format!("heat_template_version: 2021-04-16\n{template}").into(),
        },
        environments: Vec::new(),
        files: BTreeMap::new(),
        memory: Claim::unbounded(),
        is_export: false,
        left: Default::default(),
    }
}

/// What is told of a template: the problems, or the warnings.
async fn told(cloud: &Arc<Cloud>, template: &str, within: Duration) -> Vec<String> {
    let mut registry = Registry::empty();
    registry.add(Arc::<Cloud>::clone(cloud)).unwrap();
    let compiler = Compiler::new(Arc::new(Hot), Arc::new(registry));
    let received = received(template);
    let (limits, document) = (Arc::clone(&compiler.limits), received.document.data.clone());
    let validated = tokio::task::spawn_blocking(move || compiler.validate(&received));
    let answers = match validated.await.unwrap() {
        Ok(validated) => validated
            .questions
            .answers_within(within)
            .await
            .told(&Hot, &document, &limits),
        Err(refused) => Err(refused),
    };
    let problems = match answers {
        Ok(warnings) => warnings,
        Err(Refused::Invalid(invalid)) => invalid.problems,
        Err(other) => panic!("{other}"),
    };
    let line = |it: v1::Problem| format!("{}:{} {}: {}", it.line, it.column, it.field, it.message);
    problems.into_iter().map(line).collect()
}

#[tokio::test]
async fn what_there_is_not_outside_is_told_where_it_stands_and_asked_about_once() {
    let cloud = Arc::new(Cloud::new());
    let template = "
parameters:
  size: {type: comma_delimited_list, default: 'small,,tiny', constraints: [{custom_constraint: cloud.flavor, description: ask me}]}
resources:
  a: {type: Cloud::Server, properties: {flavor: small, unheard: x}}
  b: {type: Cloud::Server, properties: {flavor: '', disks: [{}, {image: i}]}}
  c: {type: Cloud::Server, properties: {flavor: {get_resource: a}}}
  d:
    type: Cloud::Server
    properties:
      flavor: huge
  e: {type: Cloud::Server, properties: {flavor: tiny, disks: [{image: i}]}}
  f: {type: Cloud::Server, properties: {flavor: large}}
  g: {type: Cloud::Server, properties: {flavor: medium}}
";
    let wanted = [
        r#"4:47 parameters.size: "tiny" does not satisfy custom_constraint: cloud.flavor: there are small and large (ask me)"#,
        r#"12:15 resources.d.properties.flavor: "huge" does not satisfy custom_constraint: cloud.flavor: there are small and large"#,
        r#"15:49 resources.g.properties.flavor: "medium" does not satisfy custom_constraint: cloud.flavor: there are small and large"#,
    ];
    assert_eq!(
        told(&cloud, template, Duration::from_secs(60)).await,
        wanted
    );
    let mut asked = cloud.asked.lock().unwrap().clone();
    asked.sort();
    let wanted =
        ["huge", "large", "medium", "small", "tiny"].map(|it| format!("cloud.flavor {it:?}"));
    assert_eq!(asked[..5], wanted);
    assert_eq!(asked[5..], [r#"cloud.image "i""#]);
}

#[tokio::test]
async fn what_nobody_can_tell_in_time_is_a_warning() {
    let cloud = Arc::new(Cloud::new());
    let template = "
resources:
  a: {type: Cloud::Server, properties: {flavor: small, disks: [{image: i}]}}
";
    let wanted = "0:0 : not every custom constraint could be checked (cloud.flavor, cloud.image): no answer within 0 seconds";
    assert_eq!(told(&cloud, template, Duration::ZERO).await, [wanted]);
}

#[tokio::test]
async fn an_unknown_constraint_is_told_with_the_known_ones() {
    let cloud = Arc::new(Cloud::new());
    let template = "
parameters:
  size:
    type: string
    default: small
    constraints:
      - custom_constraint: cloud.flavour
";
    let wanted = r#"8:9 parameters.size.constraints: unknown custom constraint "cloud.flavour"; there are cloud.flavor, cloud.image, dns_domain, dns_name, ip_addr, ip_or_cidr, mac_addr, net_cidr, rel_dns_name"#;
    assert_eq!(told(&cloud, template, Duration::ZERO).await, [wanted]);
}
