//! Access to a cloud's own Heat service, for moving stacks between Heat and Anneal.
//!
//! This module only sends requests, and knows nothing about the steps of a move.

use std::sync::Arc;

use anneal_provider_core::Failure;
use http::Method;
use serde_json::{Value, json};

use crate::cloud::exchange::{ServiceRequest, url_encode};
use crate::cloud::{Cloud, Clouds, Service};
use crate::object::ObjectRecord;
use crate::object::tag::TagLocation;

/// A session with the orchestration service of a project.
pub struct Orchestration(Arc<Cloud>);

impl Orchestration {
    /// Logs in to the cloud configured in the environment: either `OS_CLOUD`, or `OS_AUTH_URL` and
    /// the related variables.
    ///
    /// # Errors
    ///
    /// Returns an error if no cloud is configured or the login fails.
    pub async fn connect() -> Result<Self, Failure> {
        Clouds::default().cloud(&Value::Null).await.map(Self)
    }

    /// Returns the ID of the project that the session is scoped to.
    #[must_use]
    pub fn project_id(&self) -> Option<String> {
        self.0.project_id()
    }

    /// Logs in to another project with the same credentials.
    ///
    /// # Errors
    ///
    /// Returns an error if the user has no role in the project, or the credentials have a fixed
    /// scope.
    pub async fn connect_to(project: &str) -> Result<Self, Failure> {
        let config = json!({ "project_id": project });
        let session = Clouds::default().cloud(&config).await.map(Self)?;
        if session.project_id().as_deref() != Some(project) {
            return Err(Failure::refused(
                "the credentials are bound to another project",
            ));
        }
        Ok(session)
    }

    /// Returns whether the session has the `admin` role.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.0.session.catalog.is_admin
    }

    /// Returns the session's Keystone token.
    #[must_use]
    pub fn token(&self) -> String {
        String::from_utf8_lossy(self.0.session.connection().token.as_bytes()).into_owned()
    }

    /// Lists the IDs of the projects in which the user has a role.
    ///
    /// # Errors
    ///
    /// Returns an error if Keystone does not list the projects.
    pub async fn projects(&self) -> Result<Vec<String>, Failure> {
        let request = ServiceRequest::get(Service::Identity, "auth/projects");
        let body = self.0.exchange(request).await?.into_body()?;
        let projects = body["projects"].as_array().into_iter().flatten();
        Ok(projects
            .filter_map(|project| Some(project["id"].as_str()?.to_owned()))
            .collect())
    }

    /// Sends a request to Heat, and returns the status and the body of the response. `path` is
    /// relative to the project's endpoint.
    ///
    /// # Errors
    ///
    /// Returns an error if Heat does not respond.
    pub async fn request(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), Failure> {
        let method = Method::from_bytes(method.as_bytes());
        let request = ServiceRequest {
            method: method.map_err(|error| Failure::refused(error.to_string()))?,
            body,
            ..ServiceRequest::get(Service::Orchestration, path)
        };
        let response = self.0.exchange(request).await?;
        Ok((response.status.as_u16(), response.body))
    }

    /// Returns the IDs of the ports that Anneal created for the `networks` of a server.
    ///
    /// # Errors
    ///
    /// Returns an error if the server or its ports cannot be read.
    pub async fn implicit_ports(&self, server: &str) -> Result<Vec<String>, Failure> {
        let path = format!("servers/{}", url_encode(server));
        let request = ServiceRequest::get(Service::Compute, path);
        let body = self.0.exchange(request).await?.into_body()?;
        let Some(owner) = TagLocation::Metadata.instance_on(&body["server"]) else {
            return Ok(Vec::new());
        };
        let is_own = |port: &Value| TagLocation::Description.instance_on(port) == Some(owner);
        self.ports(server, is_own).await
    }

    /// Returns the IDs of all ports that are attached to a server.
    ///
    /// # Errors
    ///
    /// Returns an error if the ports cannot be read.
    pub async fn attached_ports(&self, server: &str) -> Result<Vec<String>, Failure> {
        self.ports(server, |port| port["device_id"] == server).await
    }

    async fn ports(
        &self,
        server: &str,
        is_wanted: impl Fn(&Value) -> bool,
    ) -> Result<Vec<String>, Failure> {
        let path = format!("ports?device_id={}", url_encode(server));
        let request = ServiceRequest::get(Service::Network, path);
        let body = self.0.exchange(request).await?.into_body()?;
        let ports = body["ports"].as_array().into_iter().flatten();
        Ok(ports
            .filter(|port| is_wanted(port))
            .filter_map(|port| Some(port["id"].as_str()?.to_owned()))
            .collect())
    }
}

/// Lists the ports that were imported together with a server, in the `resource_data` format of a
/// Heat stack export. These ports have no ownership tag, so their IDs come from the server's stored
/// record, `private`.
pub(crate) fn resource_data(private: &[u8]) -> Option<Value> {
    let record = ObjectRecord::from_bytes(private)?;
    let ports = record.own["imported_ports"].as_object()?.keys();
    let ports: Value = ports.map(|id| json!({ "id": id })).collect();
    Some(json!({ "internal_ports": ports.to_string() }))
}
