//! Finds credentials for Azure Storage, in the order that Terraform tries their sources.

use object_store::azure::{AzureAccessKey, AzureCredential, split_sas};
use reqwest::Method;
use serde_json::Value as Json;

use super::Cloud;
use crate::error::Error;
use crate::settings::{Settings, invalid};
use crate::transport::{METADATA_TIMEOUT, Request, Transport, field, parse_url};

const STORAGE_RESOURCE: &str = "https://storage.azure.com";
const METADATA_URL: &str = "http://169.254.169.254/metadata/identity/oauth2/token";

pub(super) async fn resolve(
    settings: &Settings,
    cloud: &Cloud,
    transport: &Transport,
) -> Result<AzureCredential, Error> {
    let login = Login {
        settings,
        cloud,
        transport,
    };
    let key = if let Some(key) = login.text("access_key")? {
        key
    } else if let Some(token) = login.text("sas_token")? {
        let pairs = split_sas(&token).map_err(|_| invalid("sas_token", "a query string"))?;
        return Ok(AzureCredential::SASToken(pairs));
    } else if settings.flag_or("use_azuread_auth", &["ARM_USE_AZUREAD"])? == Some(true) {
        let (token, _) = login.token(STORAGE_RESOURCE).await?;
        return Ok(AzureCredential::BearerToken(token));
    } else {
        login.account_key().await?
    };
    let key = AzureAccessKey::try_new(&key).map_err(|_| invalid("access_key", "in Base64"))?;
    Ok(AzureCredential::AccessKey(key))
}

struct Login<'a> {
    settings: &'a Settings,
    cloud: &'a Cloud,
    transport: &'a Transport,
}

impl Login<'_> {
    /// Returns the setting `name`, or else the variable `ARM_NAME`.
    fn text(&self, name: &str) -> Result<Option<String>, Error> {
        self.settings.text_or(name, &[&variable(name)])
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, Error> {
        self.settings.flag_or(name, &[&variable(name)])
    }

    /// Returns the setting `name`, or else the content of the file in `NAME_file_path`.
    fn text_or_file(&self, name: &str) -> Result<Option<String>, Error> {
        let file = format!("{name}_file_path");
        match (self.text(name)?, self.text(&file)?) {
            (None, Some(path)) => {
                let text = (self.settings.environment).read(&format!("`{file}`"), &path)?;
                Ok(Some(text.trim().to_owned()))
            }
            (text, _) => Ok(text),
        }
    }

    /// Asks the resource manager for the storage account's key.
    async fn account_key(&self) -> Result<String, Error> {
        let (settings, management) = (self.settings, &self.cloud.management);
        let group = settings.required("resource_group_name", &[])?;
        let account = settings.label("storage_account_name", &[])?;
        let (token, subscription) = self.token(management).await?;
        let subscription = self.text("subscription_id")?.or(subscription);
        let subscription = subscription.ok_or_else(|| invalid("subscription_id", "set"))?;
        let url = format!(
            "{management}/subscriptions/{subscription}/resourceGroups/{group}/providers/\
             Microsoft.Storage/storageAccounts/{account}/listKeys?api-version=2023-01-01"
        );
        let request = Request::new(Method::POST, parse_url("resource_group_name", &url)?)
            .header("authorization", format!("Bearer {token}"));
        field(&self.json(request).await?["keys"][0], "value")
    }

    /// Returns a token for `resource`, and the default subscription if the source has one.
    async fn token(&self, resource: &str) -> Result<(String, Option<String>), Error> {
        let settings = self.settings;
        settings.refuse_variables(&["ARM_CLIENT_CERTIFICATE", "ARM_CLIENT_CERTIFICATE_PATH"])?;
        let request = if let Some(secret) = self.text_or_file("client_secret")? {
            self.client_request(resource, vec![("client_secret", secret)])?
        } else if let Some(assertion) = self.assertion().await? {
            let kind = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer".to_owned();
            let proof = [
                ("client_assertion_type", kind),
                ("client_assertion", assertion),
            ];
            self.client_request(resource, proof.into())?
        } else if self.flag("use_msi")? == Some(true) {
            self.machine_request(resource)?
        } else {
            let output = self.run_cli(resource).await?;
            let subscription = field(&output, "subscription").ok();
            return Ok((field(&output, "accessToken")?, subscription));
        };
        Ok((field(&self.json(request).await?, "access_token")?, None))
    }

    fn client_request(
        &self,
        resource: &str,
        mut form: Vec<(&str, String)>,
    ) -> Result<Request, Error> {
        let settings = self.settings;
        let tenant = settings.label("tenant_id", &["ARM_TENANT_ID", "AZURE_TENANT_ID"])?;
        let client = match self.text_or_file("client_id")? {
            Some(client) => client,
            None => settings.required("client_id", &["AZURE_CLIENT_ID"])?,
        };
        form.push(("client_id", client));
        form.push(("grant_type", "client_credentials".to_owned()));
        form.push(("scope", format!("{resource}/.default")));
        let url = format!("{}/{tenant}/oauth2/v2.0/token", self.cloud.login);
        Ok(Request::form(parse_url("tenant_id", &url)?, &form))
    }

    /// Returns another issuer's token, if the settings select OpenID Connect.
    async fn assertion(&self) -> Result<Option<String>, Error> {
        let (settings, environment) = (self.settings, &self.settings.environment);
        if self.flag("use_oidc")? != Some(true)
            && self.flag("use_aks_workload_identity")? != Some(true)
        {
            return Ok(None);
        }
        settings.refuse_variables(&[
            "ARM_ADO_PIPELINE_SERVICE_CONNECTION_ID",
            "ARM_OIDC_AZURE_SERVICE_CONNECTION_ID",
        ])?;
        if let Some(token) = self.text_or_file("oidc_token")? {
            return Ok(Some(token));
        }
        if let Some(path) = environment.variable(&["AZURE_FEDERATED_TOKEN_FILE"]) {
            let token = environment.read("AZURE_FEDERATED_TOKEN_FILE", path)?;
            return Ok(Some(token.trim().to_owned()));
        }
        environment.require_machine_identity("`oidc_request_url`")?;
        let required = |name, github| settings.required(name, &[&variable(name), github]);
        let url = required("oidc_request_url", "ACTIONS_ID_TOKEN_REQUEST_URL")?;
        let token = required("oidc_request_token", "ACTIONS_ID_TOKEN_REQUEST_TOKEN")?;
        let mut url = parse_url("oidc_request_url", &url)?;
        (url.query_pairs_mut()).append_pair("audience", "api://AzureADTokenExchange");
        let request = Request::get(url).header("authorization", format!("Bearer {token}"));
        field(&self.json(request).await?, "value").map(Some)
    }

    fn machine_request(&self, resource: &str) -> Result<Request, Error> {
        (self.settings.environment).require_machine_identity("`use_msi`")?;
        let url = self.text("msi_endpoint")?;
        let mut url = parse_url("msi_endpoint", url.as_deref().unwrap_or(METADATA_URL))?;
        let client = self.text_or_file("client_id")?;
        url.query_pairs_mut()
            .append_pair("api-version", "2018-02-01")
            .append_pair("resource", resource)
            .extend_pairs(client.map(|client| ("client_id", client)));
        let request = Request::get(url).header("metadata", "true");
        Ok(request.timeout(METADATA_TIMEOUT))
    }

    async fn run_cli(&self, resource: &str) -> Result<Json, Error> {
        if self.flag("use_cli")? == Some(false) {
            let reason = "found no Azure credentials; set ARM_ACCESS_KEY or ARM_CLIENT_SECRET";
            return Err(Error::Credentials(reason.to_owned()));
        }
        let resource = format!("--resource={resource}");
        let subscription = self.text("subscription_id")?;
        let tenant = self.text("tenant_id")?;
        let scope = (subscription.map(|id| format!("--subscription={id}")))
            .or(tenant.map(|id| format!("--tenant={id}")));
        let mut command = vec!["az", "account", "get-access-token", "-ojson", &resource];
        command.extend(scope.as_deref());
        let source = "no Azure credentials are set, and `az account get-access-token`";
        self.settings.environment.run(source, &command).await
    }

    async fn json(&self, request: Request) -> Result<Json, Error> {
        self.transport.send(request).await?.json()
    }
}

fn variable(setting: &str) -> String {
    format!("ARM_{}", setting.to_uppercase())
}
