//! Assumes roles with AWS's Security Token Service.

use object_store::aws::{AwsAuthorizer, AwsCredential};
use reqwest::Url;

use crate::error::Error;
use crate::settings::{Settings, invalid};
use crate::transport::{Request, Response, Transport};

/// The parameters of a request.
pub(super) type Parameters = Vec<(String, String)>;

pub(super) struct Sts<'a> {
    pub(super) url: Url,
    pub(super) region: String,
    pub(super) transport: &'a Transport,
}

impl Sts<'_> {
    pub(super) async fn assume_role(
        &self,
        source: &AwsCredential,
        role: Parameters,
    ) -> Result<AwsCredential, Error> {
        credential(self.call("AssumeRole", Some(source), role).await)
    }

    pub(super) async fn assume_web_identity(
        &self,
        token: &str,
        mut role: Parameters,
    ) -> Result<AwsCredential, Error> {
        role.push(("WebIdentityToken".to_owned(), token.trim().to_owned()));
        credential(self.call("AssumeRoleWithWebIdentity", None, role).await)
    }

    pub(super) async fn account(&self, caller: &AwsCredential) -> Result<String, Error> {
        let response = self.call("GetCallerIdentity", Some(caller), Vec::new());
        element(&response.await?, "Account")
    }

    async fn call(
        &self,
        action: &str,
        caller: Option<&AwsCredential>,
        mut parameters: Parameters,
    ) -> Result<Response, Error> {
        parameters.push(("Action".to_owned(), action.to_owned()));
        parameters.push(("Version".to_owned(), "2011-06-15".to_owned()));
        let request = Request::form(self.url.clone(), &parameters);
        let signer = caller.map(|caller| AwsAuthorizer::new(caller, "sts", &self.region));
        let response = self.transport.send_signed(request, |request| {
            signer.map_or(Ok(()), |signer| signer.try_authorize(request, None))
        });
        response.await?.success()
    }
}

fn credential(response: Result<Response, Error>) -> Result<AwsCredential, Error> {
    let response =
        response.map_err(|error| Error::Credentials(format!("cannot assume the role: {error}")))?;
    Ok(AwsCredential {
        key_id: element(&response, "AccessKeyId")?,
        secret_key: element(&response, "SecretAccessKey")?,
        token: Some(element(&response, "SessionToken")?),
    })
}

fn element(response: &Response, name: &str) -> Result<String, Error> {
    let text = response.element(name).map(str::to_owned);
    text.ok_or_else(|| Error::Credentials(format!("the answer of STS has no {name}")))
}

/// Returns the parameters that name a role and its session.
pub(super) fn role(arn: &str, session: Option<&str>, external_id: Option<&str>) -> Parameters {
    let parameters = [
        ("RoleArn", Some(arn)),
        ("RoleSessionName", session.or(Some("anneal"))),
        ("ExternalId", external_id),
    ];
    let present = |(name, value): (&str, Option<&str>)| Some((name.to_owned(), value?.to_owned()));
    parameters.into_iter().filter_map(present).collect()
}

/// Returns the parameters for the role in `settings`, whose deprecated names start with `prefix`.
/// The duration is left at its default, because a session serves a single operation.
pub(super) fn configured_role(
    settings: &Settings,
    arn: Option<String>,
    prefix: &str,
) -> Result<Parameters, Error> {
    let arn = arn.ok_or_else(|| invalid("role_arn", "set"))?;
    let (session, external_id) = (
        settings.text("session_name")?,
        settings.text("external_id")?,
    );
    let mut parameters = role(&arn, session.as_deref(), external_id.as_deref());
    let name = |name| format!("{prefix}{name}");
    for (parameter, setting) in [("Policy", "policy"), ("SourceIdentity", "source_identity")] {
        let value = settings.text(&name(setting))?;
        parameters.extend(value.map(|value| (parameter.to_owned(), value)));
    }
    for (arn, number) in settings.list(&name("policy_arns"))?.into_iter().zip(1..) {
        parameters.push((format!("PolicyArns.member.{number}.arn"), arn));
    }
    for ((key, value), number) in settings.map(&name("tags"))?.into_iter().zip(1..) {
        parameters.push((format!("Tags.member.{number}.Key"), key));
        parameters.push((format!("Tags.member.{number}.Value"), value));
    }
    let transitive = settings.list(&name("transitive_tag_keys"))?;
    for (key, number) in transitive.into_iter().zip(1..) {
        parameters.push((format!("TransitiveTagKeys.member.{number}"), key));
    }
    Ok(parameters)
}
