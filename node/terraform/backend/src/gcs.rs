//! The `gcs` backend, through the XML API, whose errors tell a missing object from a missing bucket.

mod credentials;

use base64::prelude::{BASE64_STANDARD, Engine};
use reqwest::Url;
use serde_json::{Map, Value as Json};
use sha2::{Digest, Sha256};

use crate::environment::Environment;
use crate::error::Error;
use crate::settings::{Settings, invalid, join_key};
use crate::state::LockHolder;
use crate::transport::{Request, Response, Tls, Transport, object_url, parse_url};

pub(crate) const SETTINGS: &str = "bucket prefix credentials access_token impersonate_service_account \
    impersonate_service_account_delegates encryption_key kms_encryption_key \
    storage_custom_endpoint";

pub(crate) struct Gcs {
    pub(crate) settings: Settings,
    pub(crate) state_url: Url,
    pub(crate) lock_url: Url,
    /// The headers of `encryption_key`, which every read and write of the state needs.
    pub(crate) customer_key: Vec<(String, String)>,
    token: String,
    transport: Transport,
}

impl Gcs {
    pub(crate) async fn connect(
        values: &Map<String, Json>,
        workspace: &str,
        environment: &Environment,
    ) -> Result<Self, Error> {
        let settings = Settings::new(values, SETTINGS, environment)?;
        settings.refuse_variables(&["GOOGLE_BACKEND_UNIVERSE_DOMAIN", "STORAGE_EMULATOR_HOST"])?;
        let name = "storage_custom_endpoint";
        let variables = [
            "GOOGLE_BACKEND_STORAGE_CUSTOM_ENDPOINT",
            "GOOGLE_STORAGE_CUSTOM_ENDPOINT",
        ];
        let endpoint = settings.text_or(name, &variables)?;
        let endpoint = endpoint.as_deref();
        let mut bucket = parse_url(name, endpoint.unwrap_or("https://storage.googleapis.com"))?;
        // The setting names the JSON API, which has the same host.
        bucket.set_path(&settings.label("bucket", &[])?);
        let key = join_key(&[&settings.text("prefix")?.unwrap_or_default(), workspace]);
        let transport = Transport::new(&settings, &Tls::default())?;
        Ok(Self {
            state_url: object_url(&bucket, &format!("{key}.tfstate"))?,
            lock_url: object_url(&bucket, &format!("{key}.tflock"))?,
            customer_key: customer_key(&settings)?,
            token: credentials::resolve(&settings, &transport).await?,
            transport,
            settings,
        })
    }

    pub(crate) async fn send(&self, request: Request) -> Result<Response, Error> {
        let request = request.header("authorization", format!("Bearer {}", self.token));
        self.transport.send(request).await
    }

    pub(crate) async fn fetch(&self) -> Result<Option<Response>, Error> {
        let request = Request::get(self.state_url.clone()).headers(&self.customer_key);
        self.send(request).await?.object("NoSuchKey")
    }

    pub(crate) async fn lock_holder(&self) -> Result<Option<LockHolder>, Error> {
        let response = self.send(Request::get(self.lock_url.clone())).await?;
        let lock = response.object("NoSuchKey")?;
        Ok(lock.map(|lock| LockHolder::parse(&lock.body)))
    }
}

fn customer_key(settings: &Settings) -> Result<Vec<(String, String)>, Error> {
    let Some(text) = settings.text_or("encryption_key", &["GOOGLE_ENCRYPTION_KEY"])? else {
        return Ok(Vec::new());
    };
    let decode = |text: &str| {
        let key = BASE64_STANDARD.decode(text.trim()).ok();
        key.filter(|key| key.len() == 32)
    };
    let key = match decode(&text) {
        Some(key) => key,
        None => decode(&settings.environment.read("`encryption_key`", &text)?)
            .ok_or_else(|| invalid("encryption_key", "32 bytes in Base64"))?,
    };
    let headers = [
        ("algorithm", "AES256".to_owned()),
        ("key", BASE64_STANDARD.encode(&key)),
        ("key-sha256", BASE64_STANDARD.encode(Sha256::digest(&key))),
    ];
    let named = |(name, value)| (format!("x-goog-encryption-{name}"), value);
    Ok(headers.map(named).into())
}
