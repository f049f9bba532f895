//! The `s3` backend.

mod credentials;
mod profile;
mod sts;

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use object_store::aws::{AwsAuthorizer, AwsCredential};
use reqwest::{Method, Url};
use serde_json::{Map, Value as Json, json};

use self::profile::Profiles;
use self::sts::Sts;
use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid, join_key, unsupported};
use crate::state::LockHolder;
use crate::transport::{Request, Response, Tls, Transport, object_url, parse_url};

pub(crate) const SETTINGS: &str = "bucket key workspace_key_prefix region endpoint endpoints \
    dynamodb_endpoint iam_endpoint sts_endpoint sts_region use_path_style force_path_style \
    use_dualstack_endpoint use_fips_endpoint access_key secret_key token profile \
    shared_credentials_file shared_credentials_files shared_config_files assume_role \
    assume_role_with_web_identity role_arn session_name external_id assume_role_duration_seconds \
    assume_role_policy assume_role_policy_arns assume_role_tags assume_role_transitive_tag_keys \
    allowed_account_ids forbidden_account_ids ec2_metadata_service_endpoint custom_ca_bundle \
    insecure http_proxy https_proxy no_proxy encrypt acl kms_key_id sse_customer_key state_tags \
    lock_tags dynamodb_table use_lockfile skip_credentials_validation skip_metadata_api_check \
    skip_region_validation skip_requesting_account_id skip_s3_checksum max_retries retry_mode";

pub(crate) struct S3 {
    pub(crate) settings: Settings,
    /// The key of the state's lock in the DynamoDB table.
    pub(crate) lock_id: String,
    /// The headers of `sse_customer_key`, which every read and write of an object needs.
    pub(crate) customer_key: Vec<(String, String)>,
    pub(crate) bucket_url: Url,
    /// The part of the key that precedes the name of a workspace other than `default`.
    pub(crate) workspace_prefix: String,
    dynamodb_url: Url,
    key: String,
    region: String,
    credential: AwsCredential,
    transport: Transport,
}

impl S3 {
    pub(crate) async fn connect(
        values: &Map<String, Json>,
        workspace: &str,
        environment: &Environment,
    ) -> Result<Self, Error> {
        let settings = Settings::new(values, SETTINGS, environment)?;
        if settings.flag_or("use_fips_endpoint", &["AWS_USE_FIPS_ENDPOINT"])? == Some(true) {
            return Err(unsupported("use_fips_endpoint"));
        }
        let bucket = settings.label("bucket", &[])?;
        let mut key = settings.required("key", &[])?;
        // An empty prefix differs from the default.
        let prefix = values.get("workspace_key_prefix").and_then(Json::as_str);
        let workspace_prefix = prefix.unwrap_or("env:").to_owned();
        if workspace != "default" {
            key = join_key(&[&workspace_prefix, workspace, &key]);
        }
        let region = settings.label("region", &["AWS_REGION", "AWS_DEFAULT_REGION"])?;
        let profiles = Profiles::load(&settings)?;
        let endpoint = |service, region: &str| endpoint(&settings, &profiles, service, region);
        let bucket_url = bucket_url(&settings, endpoint("s3", &region)?, &bucket)?;
        object_url(&bucket_url, &key)?;
        let bundle = settings.text_or("custom_ca_bundle", &["AWS_CA_BUNDLE"])?;
        let bundle = bundle.map(|path| environment.read("`custom_ca_bundle`", &path));
        let tls = Tls {
            authorities: bundle.transpose()?,
            identity: None,
            skips_verification: settings.flag("insecure")?,
        };
        let transport = Transport::new(&settings, &tls)?;
        let sts_region = match settings.get("sts_region") {
            Some(_) => settings.label("sts_region", &[])?,
            None => region.clone(),
        };
        let sts = Sts {
            url: endpoint("sts", &sts_region)?,
            region: sts_region,
            transport: &transport,
        };
        Ok(Self {
            lock_id: format!("{bucket}/{key}"),
            customer_key: customer_key(&settings)?,
            dynamodb_url: endpoint("dynamodb", &region)?,
            credential: credentials::resolve(&settings, &profiles, &sts).await?,
            bucket_url,
            workspace_prefix,
            key,
            region,
            transport,
            settings,
        })
    }

    /// Returns the URL of the object whose key is the state's key followed by `suffix`.
    pub(crate) fn url(&self, suffix: &str) -> Result<Url, Error> {
        object_url(&self.bucket_url, &format!("{}{suffix}", self.key))
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Response, Error> {
        self.send_to("s3", request).await
    }

    /// Calls an operation of DynamoDB, such as `GetItem`.
    pub(crate) async fn dynamodb(&self, operation: &str, input: Json) -> Result<Response, Error> {
        let request = Request::new(Method::POST, self.dynamodb_url.clone())
            .header("content-type", "application/x-amz-json-1.0")
            .header("x-amz-target", format!("DynamoDB_20120810.{operation}"))
            .body(input.to_string())
            .repeatable(operation == "GetItem");
        self.send_to("dynamodb", request).await
    }

    async fn send_to(&self, service: &str, request: Request) -> Result<Response, Error> {
        let signer = AwsAuthorizer::new(&self.credential, service, &self.region);
        (self.transport)
            .send_signed(request, |request| signer.try_authorize(request, None))
            .await
    }

    pub(crate) async fn fetch(&self, suffix: &str) -> Result<Option<Response>, Error> {
        let request = Request::get(self.url(suffix)?).headers(&self.customer_key);
        self.send(request).await?.object("NoSuchKey")
    }

    pub(crate) async fn lock_holder(&self) -> Result<Option<LockHolder>, Error> {
        if self.settings.flag("use_lockfile")?
            && let Some(lock) = self.fetch(".tflock").await?
        {
            return Ok(Some(LockHolder::parse(&lock.body)));
        }
        let Some(table) = self.settings.text("dynamodb_table")? else {
            return Ok(None);
        };
        let item = self.item(&table, &self.lock_id).await?;
        Ok(item.map(|item| {
            LockHolder::parse(item["Info"]["S"].as_str().unwrap_or_default().as_bytes())
        }))
    }

    /// Fails if DynamoDB has the digest of a state, which is missing in the bucket.
    pub(crate) async fn check_never_written(&self) -> Result<(), Error> {
        let Some(table) = self.settings.text("dynamodb_table")? else {
            return Ok(());
        };
        let id = self.digest_id();
        let item = self.item(&table, &id).await?.unwrap_or_default();
        if item["Digest"]["S"].as_str().is_none_or(str::is_empty) {
            return Ok(());
        }
        Err(Error::State(format!(
            "the bucket has no state, but the table {table} still has its digest; restore the \
             object, or delete the item {id} if the state is no longer needed"
        )))
    }

    /// Returns the key of the state's digest in the DynamoDB table.
    pub(crate) fn digest_id(&self) -> String {
        format!("{}-md5", self.lock_id)
    }

    /// Reads the item `id` of a DynamoDB table.
    pub(crate) async fn item(&self, table: &str, id: &str) -> Result<Option<Json>, Error> {
        let key = json!({ "LockID": { "S": id } });
        let input = json!({ "TableName": table, "Key": key, "ConsistentRead": true });
        let mut output = self.dynamodb("GetItem", input).await?.json()?;
        Ok(output.get_mut("Item").map(Json::take))
    }
}

/// Returns the endpoint of `service`, which is `s3`, `sts` or `dynamodb`.
fn endpoint(
    settings: &Settings,
    profiles: &Profiles,
    service: &str,
    region: &str,
) -> Result<Url, Error> {
    let environment = &settings.environment;
    let nested = settings.object("endpoints", "s3 sts dynamodb iam sso")?;
    let nested = nested.map(|nested| nested.text(service)).transpose()?;
    let name = match service {
        "s3" => "endpoint".to_owned(),
        _ => format!("{service}_endpoint"),
    };
    let upper = service.to_uppercase();
    let variables = [
        format!("AWS_ENDPOINT_URL_{upper}"),
        format!("AWS_{upper}_ENDPOINT"),
    ];
    let specific = settings.text_or(&name, &[&variables[0], &variables[1]])?;
    let mut custom = nested.flatten().or(specific);
    if custom.is_none() && !environment.is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") {
        custom = match environment.variable(&["AWS_ENDPOINT_URL"]) {
            Some(url) => Some(url.to_owned()),
            None => profiles.endpoint()?,
        };
    }
    let dualstack = settings.flag_or("use_dualstack_endpoint", &["AWS_USE_DUALSTACK_ENDPOINT"])?;
    let is_dualstack = service == "s3" && dualstack == Some(true);
    let url = custom.unwrap_or_else(|| {
        let stack = if is_dualstack { ".dualstack" } else { "" };
        let country = if region.starts_with("cn-") { ".cn" } else { "" };
        format!("{service}{stack}.{region}.amazonaws.com{country}")
    });
    let scheme = if url.contains("://") { "" } else { "https://" };
    parse_url(&format!("endpoints.{service}"), &format!("{scheme}{url}"))
}

/// Puts the bucket in the host name, unless the settings or the names rule that out.
fn bucket_url(settings: &Settings, mut endpoint: Url, bucket: &str) -> Result<Url, Error> {
    let host = endpoint.host_str().unwrap_or_default().to_owned();
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let is_label = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    if settings.flag("use_path_style")?
        || settings.flag("force_path_style")?
        || is_address
        || !bucket.chars().all(is_label)
    {
        return object_url(&endpoint, bucket);
    }
    (endpoint.set_host(Some(&format!("{bucket}.{host}"))))
        .map_err(|_| invalid("bucket", "usable in a host name"))?;
    Ok(endpoint)
}

fn customer_key(settings: &Settings) -> Result<Vec<(String, String)>, Error> {
    let key = settings.text_or("sse_customer_key", &["AWS_SSE_CUSTOMER_KEY"])?;
    // Terraform uses the key only together with `encrypt`.
    let (Some(key), true) = (key, settings.flag("encrypt")?) else {
        return Ok(Vec::new());
    };
    let bytes = BASE64_STANDARD.decode(&key);
    let bytes = bytes.map_err(|_| invalid("sse_customer_key", "in Base64"))?;
    let headers = [
        ("algorithm", "AES256".to_owned()),
        ("key", key),
        ("key-md5", BASE64_STANDARD.encode(Md5::digest(bytes))),
    ];
    let named = |(name, value)| {
        (
            format!("x-amz-server-side-encryption-customer-{name}"),
            value,
        )
    };
    Ok(headers.map(named).into())
}
