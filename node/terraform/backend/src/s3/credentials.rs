//! Finds AWS credentials, in the order that Terraform tries their sources.

use object_store::aws::AwsCredential;
use reqwest::Method;
use serde_json::Value as Json;

use super::profile::{Profile, Profiles};
use super::sts::{self, Sts};
use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid, unsupported};
use crate::transport::{METADATA_TIMEOUT, Request, field, object_url, parse_url};

const ROLE_SETTINGS: &str = "role_arn session_name external_id duration policy policy_arns tags \
    transitive_tag_keys source_identity";
const WEB_IDENTITY_SETTINGS: &str =
    "role_arn session_name duration policy policy_arns web_identity_token web_identity_token_file";
/// Maximum number of profiles that are linked by `source_profile`, which ends a cycle.
const PROFILE_CHAIN_MAX: usize = 8;
const NO_CREDENTIALS: &str =
    "found no AWS credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or a profile";

pub(super) async fn resolve(
    settings: &Settings,
    profiles: &Profiles,
    sts: &Sts<'_>,
) -> Result<AwsCredential, Error> {
    let role = match settings.object("assume_role", ROLE_SETTINGS)? {
        Some(role) => Some(sts::configured_role(&role, role.text("role_arn")?, "")?),
        None => (settings.text("role_arn")?)
            .map(|arn| sts::configured_role(settings, Some(arn), "assume_role_"))
            .transpose()?,
    };
    let sources = Sources {
        settings,
        environment: &settings.environment,
        profiles,
        sts,
    };
    let mut credential = sources.first().await?;
    if let Some(role) = role {
        credential = sts.assume_role(&credential, role).await?;
    }
    let allowed = settings.list("allowed_account_ids")?;
    let forbidden = settings.list("forbidden_account_ids")?;
    if !allowed.is_empty() || !forbidden.is_empty() {
        let account = sts.account(&credential).await?;
        if forbidden.contains(&account) || !(allowed.is_empty() || allowed.contains(&account)) {
            let reason = "the credentials belong to an account that `allowed_account_ids` or \
                 `forbidden_account_ids` excludes";
            return Err(Error::Credentials(reason.to_owned()));
        }
    }
    Ok(credential)
}

struct Sources<'a> {
    settings: &'a Settings,
    environment: &'a Environment,
    profiles: &'a Profiles,
    sts: &'a Sts<'a>,
}

impl Sources<'_> {
    async fn first(&self) -> Result<AwsCredential, Error> {
        let (settings, environment) = (self.settings, self.environment);
        if let Some(web) =
            settings.object("assume_role_with_web_identity", WEB_IDENTITY_SETTINGS)?
        {
            return self.configured_web_identity(&web).await;
        }
        match (settings.text("access_key")?, settings.text("secret_key")?) {
            (Some(key_id), Some(secret_key)) => {
                return Ok(AwsCredential {
                    key_id,
                    secret_key,
                    token: settings.text("token")?,
                });
            }
            (None, None) => {}
            _ => return Err(invalid("access_key", "set together with `secret_key`")),
        }
        // The `profile` setting overrides the environment's credentials, but `AWS_PROFILE` does not.
        if settings.get("profile").is_none() {
            if let Some(credential) = self.variables() {
                return Ok(credential);
            }
            if let Some(path) = environment.variable(&["AWS_WEB_IDENTITY_TOKEN_FILE"]) {
                let token = environment.read("AWS_WEB_IDENTITY_TOKEN_FILE", path)?;
                let arn = environment.variable(&["AWS_ROLE_ARN"]);
                let arn = arn.ok_or_else(|| invalid("AWS_ROLE_ARN", "set"))?;
                let role = sts::role(arn, environment.variable(&["AWS_ROLE_SESSION_NAME"]), None);
                return self.sts.assume_web_identity(&token, role).await;
            }
        }
        let name = self.profiles.name();
        if self.profiles.selected.is_none() && self.profiles.get(name).is_none() {
            return self.machine().await;
        }
        self.profile_chain(name).await
    }

    fn variables(&self) -> Option<AwsCredential> {
        let variable = |names: &[&str]| self.environment.variable(names).map(str::to_owned);
        Some(AwsCredential {
            key_id: variable(&["AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY"])?,
            secret_key: variable(&["AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"])?,
            token: variable(&["AWS_SESSION_TOKEN"]),
        })
    }

    async fn configured_web_identity(&self, web: &Settings) -> Result<AwsCredential, Error> {
        let token = match web.text_or("web_identity_token", &["AWS_WEB_IDENTITY_TOKEN"])? {
            Some(token) => token,
            None => {
                let name = "web_identity_token_file";
                let path = web.required(name, &["AWS_WEB_IDENTITY_TOKEN_FILE"])?;
                self.environment.read(&format!("`{name}`"), &path)?
            }
        };
        let role = sts::configured_role(web, web.text_or("role_arn", &["AWS_ROLE_ARN"])?, "")?;
        self.sts.assume_web_identity(&token, role).await
    }

    /// Follows `source_profile` from the profile `first`, and then assumes each role on the way.
    async fn profile_chain(&self, first: &str) -> Result<AwsCredential, Error> {
        let (mut name, mut roles) = (first, Vec::new());
        let mut credential = loop {
            let invalid = |reason| Error::Credentials(format!("the AWS profile {name:?} {reason}"));
            let profile = (self.profiles.get(name)).ok_or_else(|| invalid("does not exist"))?;
            let value = |key: &str| profile.get(key).map(String::as_str);
            let is_source = !roles.is_empty() && value("aws_access_key_id").is_some();
            let Some(arn) = value("role_arn").filter(|_| !is_source) else {
                break self.profile(name, profile).await?;
            };
            if value("mfa_serial").is_some() {
                return Err(unsupported("mfa_serial"));
            }
            if let Some(path) = value("web_identity_token_file") {
                let token = self.environment.read("`web_identity_token_file`", path)?;
                let role = sts::role(arn, value("role_session_name"), None);
                break self.sts.assume_web_identity(&token, role).await?;
            }
            let session = value("role_session_name");
            roles.push(sts::role(arn, session, value("external_id")));
            match (value("source_profile"), value("credential_source")) {
                (Some(source), _) if roles.len() < PROFILE_CHAIN_MAX => name = source,
                (None, Some("Environment")) => {
                    break (self.variables()).ok_or_else(|| invalid("needs AWS_ACCESS_KEY_ID"))?;
                }
                (None, Some("Ec2InstanceMetadata" | "EcsContainer")) => {
                    break self.machine().await?;
                }
                _ => return Err(invalid("has no usable `source_profile`")),
            }
        };
        for role in roles.into_iter().rev() {
            credential = self.sts.assume_role(&credential, role).await?;
        }
        Ok(credential)
    }

    /// Returns the credentials of a profile without a role.
    async fn profile(&self, name: &str, profile: &Profile) -> Result<AwsCredential, Error> {
        let value = |key: &str| profile.get(key).cloned();
        if let Some((key_id, secret_key)) =
            value("aws_access_key_id").zip(value("aws_secret_access_key"))
        {
            return Ok(AwsCredential {
                key_id,
                secret_key,
                token: value("aws_session_token"),
            });
        }
        let signs_in = ["sso_session", "sso_start_url", "login_session"];
        let output = if signs_in.iter().any(|key| profile.contains_key(*key)) {
            let command = ["aws", "configure", "export-credentials", "--profile", name];
            let source = "`aws configure export-credentials`";
            self.environment.run(source, &command).await?
        } else if let Some(command) = value("credential_process") {
            let source = "the profile's `credential_process`";
            (self.environment.run(source, &["/bin/sh", "-c", &command])).await?
        } else {
            return self.machine().await;
        };
        from_document(&output, "SessionToken")
    }

    /// Returns the credentials of the container, or else of the EC2 instance.
    async fn machine(&self) -> Result<AwsCredential, Error> {
        let environment = self.environment;
        let relative = environment.variable(&["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]);
        let full = environment.variable(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"]);
        let relative = relative.map(|path| format!("http://169.254.170.2{path}"));
        if let Some(url) = relative.as_deref().or(full) {
            environment.require_machine_identity("AWS_CONTAINER_CREDENTIALS_*")?;
            let mut request = Request::get(parse_url("AWS_CONTAINER_CREDENTIALS_FULL_URI", url)?);
            let file = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
            if let Some(path) = environment.variable(&[file]) {
                request = request.header("authorization", environment.read(file, path)?.trim());
            } else if let Some(token) = environment.variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN"])
            {
                request = request.header("authorization", token);
            }
            return from_document(&self.sts.transport.send(request).await?.json()?, "Token");
        }
        if !environment.has_machine_identity()
            || environment.is_true("AWS_EC2_METADATA_DISABLED")
            || self.settings.flag("skip_metadata_api_check")?
        {
            return Err(Error::Credentials(NO_CREDENTIALS.to_owned()));
        }
        (self.instance().await)
            .map_err(|error| Error::Credentials(format!("{NO_CREDENTIALS} ({error})")))
    }

    async fn instance(&self) -> Result<AwsCredential, Error> {
        let name = "ec2_metadata_service_endpoint";
        let base = (self.settings).text_or(name, &["AWS_EC2_METADATA_SERVICE_ENDPOINT"])?;
        let base = parse_url(name, base.as_deref().unwrap_or("http://169.254.169.254"))?;
        let send = |request: Request| self.sts.transport.send(request.timeout(METADATA_TIMEOUT));
        let request = Request::new(Method::PUT, object_url(&base, "latest/api/token")?);
        let request = request.header("x-aws-ec2-metadata-token-ttl-seconds", "60");
        let token = send(request).await?.success()?.body;
        let get = |role: &str| {
            let path = format!("latest/meta-data/iam/security-credentials/{role}");
            let request = Request::get(object_url(&base, &path)?);
            Ok::<_, Error>(
                request.header("x-aws-ec2-metadata-token", String::from_utf8_lossy(&token)),
            )
        };
        let role = send(get("")?).await?.success()?.body;
        let request = get(String::from_utf8_lossy(&role).trim())?;
        from_document(&send(request).await?.json()?, "Token")
    }
}

fn from_document(document: &Json, token: &str) -> Result<AwsCredential, Error> {
    Ok(AwsCredential {
        key_id: field(document, "AccessKeyId")?,
        secret_key: field(document, "SecretAccessKey")?,
        token: field(document, token).ok(),
    })
}
