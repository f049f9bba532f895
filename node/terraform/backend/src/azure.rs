//! The `azurerm` backend.

mod credentials;

use base64::prelude::{BASE64_STANDARD, Engine};
use object_store::azure::{AzureAuthorizer, AzureCredential};
use reqwest::{Method, Url};
use serde_json::{Map, Value as Json};

use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid};
use crate::state::LockHolder;
use crate::transport::{Request, Response, Tls, Transport, object_url, parse_url};

pub(crate) const SETTINGS: &str = "storage_account_name container_name key environment access_key sas_token \
    resource_group_name subscription_id tenant_id client_id client_id_file_path client_secret \
    client_secret_file_path use_azuread_auth use_cli use_msi msi_endpoint use_oidc oidc_token \
    oidc_token_file_path oidc_request_url oidc_request_token use_aks_workload_identity snapshot \
    timeout_seconds";

/// The base URLs of Azure's services.
pub(crate) struct Cloud {
    pub(crate) blobs: String,
    pub(crate) login: String,
    pub(crate) management: String,
}

impl Cloud {
    fn of(settings: &Settings) -> Result<Self, Error> {
        let name = settings.text_or("environment", &["ARM_ENVIRONMENT"])?;
        let (storage, login, management) = match name.unwrap_or_default().to_lowercase().as_str() {
            "" | "public" | "global" => ("windows.net", "microsoftonline.com", "azure.com"),
            "usgovernment" => (
                "usgovcloudapi.net",
                "microsoftonline.us",
                "usgovcloudapi.net",
            ),
            "china" => ("chinacloudapi.cn", "chinacloudapi.cn", "chinacloudapi.cn"),
            _ => return Err(invalid("environment", "public, usgovernment or china")),
        };
        let account = settings.label("storage_account_name", &[])?;
        Ok(Self {
            blobs: format!("https://{account}.blob.core.{storage}"),
            login: format!("https://login.{login}"),
            management: format!("https://management.{management}"),
        })
    }
}

pub(crate) struct Azure {
    pub(crate) settings: Settings,
    pub(crate) url: Url,
    account: String,
    credential: AzureCredential,
    transport: Transport,
}

impl Azure {
    pub(crate) async fn connect(
        values: &Map<String, Json>,
        workspace: &str,
        environment: &Environment,
    ) -> Result<Self, Error> {
        let cloud = Cloud::of(&Settings::new(values, SETTINGS, environment)?)?;
        Self::connect_to(&cloud, values, workspace, environment).await
    }

    pub(crate) async fn connect_to(
        cloud: &Cloud,
        values: &Map<String, Json>,
        workspace: &str,
        environment: &Environment,
    ) -> Result<Self, Error> {
        let settings = Settings::new(values, SETTINGS, environment)?;
        settings.refuse_variables(&[
            "ARM_METADATA_HOST",
            "ARM_METADATA_HOSTNAME",
            "ARM_CUSTOMER_PROVIDED_KEY",
        ])?;
        let container = settings.label("container_name", &[])?;
        let mut blob = format!("{container}/{}", settings.required("key", &[])?);
        if workspace != "default" {
            blob = format!("{blob}env:{workspace}");
        }
        let transport = Transport::new(&settings, &Tls::default())?;
        Ok(Self {
            url: object_url(&parse_url("storage_account_name", &cloud.blobs)?, &blob)?,
            account: settings.label("storage_account_name", &[])?,
            credential: credentials::resolve(&settings, cloud, &transport).await?,
            transport,
            settings,
        })
    }

    pub(crate) async fn send(&self, mut request: Request) -> Result<Response, Error> {
        // The transport takes only headers from the signer.
        if let AzureCredential::SASToken(pairs) = &self.credential {
            request.url.query_pairs_mut().extend_pairs(pairs);
        }
        let signer = AzureAuthorizer::new(&self.credential, &self.account);
        (self.transport)
            .send_signed(request, |request| signer.try_authorize(request))
            .await
    }

    pub(crate) async fn fetch(&self) -> Result<Option<Response>, Error> {
        let response = self.send(Request::get(self.url.clone())).await?;
        response.object("BlobNotFound")
    }

    pub(crate) async fn lock_holder(&self) -> Result<Option<LockHolder>, Error> {
        let request = Request::new(Method::HEAD, self.url.clone());
        let blob = self.send(request).await?.object("BlobNotFound")?;
        let leased = blob.filter(|blob| blob.header("x-ms-lease-status") == Some("locked"));
        Ok(leased.map(|blob| {
            let info = blob.header("x-ms-meta-terraformlockid").unwrap_or_default();
            LockHolder::parse(&BASE64_STANDARD.decode(info).unwrap_or_default())
        }))
    }
}
