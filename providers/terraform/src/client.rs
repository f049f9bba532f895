//! Typed calls to a provider, whichever version of the protocol it speaks.
//!
//! Knows nothing of what a call is for, and nothing of values but null: it stands where a request lacks one, since providers of
//! the older SDK crash otherwise. What a provider finds wrong with what it was given stands in the diagnostics of its answer:
//! only a call without an answer is an error here.

use std::error::Error as _;

use anneal_provider::Seals;
use bytes::Bytes;
use prost::Message;
use tonic::metadata::{AsciiMetadataValue, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::call_error::CallError;
use crate::connection::{Collected, call};
use crate::keeper::message::{
    Answer, GONE, IS_ANSWER, KEY, KeyRequest, OutcomeResponse, REALM, State,
};
use crate::keeper::{AWAIT, OUTCOME, TAKEN, open_answer};
use crate::wire::{
    ApplyResourceChangeRequest, ApplyResourceChangeResponse, ConfigureRequest, Diagnostic,
    DiagnosticsResponse, DynamicValue, Empty, IdentitySchemasResponse, ImportResourceStateRequest,
    ImportResourceStateResponse, ListResourceEvent, ListResourceRequest, PlanResourceChangeRequest,
    PlanResourceChangeResponse, PrepareProviderConfigResponse, ReadDataSourceRequest,
    ReadDataSourceResponse, ReadResourceRequest, ReadResourceResponse, StopResponse,
    UpgradeResourceStateRequest, UpgradeResourceStateResponse, ValidateConfigRequest,
    ValidateProviderConfigRequest, ValidateProviderConfigResponse, v5, v6,
};

/// Null, encoded.
const MSGPACK_NIL: u8 = 0xc0;

/// A version of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// Version 5.
    V5,
    /// Version 6, whose attributes may have attributes of their own.
    V6,
}

impl Version {
    /// None if it is one that this host does not speak.
    pub fn of(number: u32) -> Option<Self> {
        match number {
            5 => Some(Self::V5),
            6 => Some(Self::V6),
            _ => None,
        }
    }

    /// The path of a method that is called the same in both.
    fn method(self, name: &str) -> String {
        self.either(name, name)
    }

    fn either(self, in_v5: &str, in_v6: &str) -> String {
        match self {
            Self::V5 => format!("/tfplugin5.Provider/{in_v5}"),
            Self::V6 => format!("/tfplugin6.Provider/{in_v6}"),
        }
    }
}

/// What a provider says that it has.
#[derive(Clone, Debug, PartialEq)]
pub enum Schemas {
    /// As version 5 has it.
    V5(v5::GetProviderSchemaResponse),
    /// As version 6 has it.
    V6(v6::GetProviderSchemaResponse),
}

/// A provider's opinion of its configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Prepared {
    /// The configuration to go on with.
    pub config: Option<DynamicValue>,
    /// What it finds wrong.
    pub diagnostics: Vec<Diagnostic>,
}

/// What became of a call to apply a change.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// There was none with this key, or its answer was taken.
    Unknown,
    /// It is being carried out.
    Runs,
    /// It has ended.
    Answered(Result<ApplyResourceChangeResponse, CallError>),
}

/// A connection to one provider. Clones share it.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    version: Version,
    seals: Seals,
}

impl Client {
    /// Calls over this connection. Answers that were kept are opened with `seals`.
    pub(crate) fn new(channel: Channel, version: Version, seals: Seals) -> Self {
        Self {
            channel,
            version,
            seals,
        }
    }

    /// The version of the protocol that the provider speaks.
    pub fn version(&self) -> Version {
        self.version
    }

    /// All schemas: several MiB for the largest providers, which take seconds for the first answer.
    pub async fn schemas(&self) -> Result<Schemas, CallError> {
        let path = self.version.either("GetSchema", "GetProviderSchema");
        match self.version {
            Version::V5 => Ok(Schemas::V5(self.call(&path, &Empty {}).await?)),
            Version::V6 => Ok(Schemas::V6(self.call(&path, &Empty {}).await?)),
        }
    }

    /// What the provider thinks of a configuration. Version 5 may put defaults into it. The largest providers take seconds for
    /// the first answer.
    pub async fn prepare_config(&self, config: DynamicValue) -> Result<Prepared, CallError> {
        let request = ValidateProviderConfigRequest {
            config: Some(config),
        };
        let path = self
            .version
            .either("PrepareProviderConfig", "ValidateProviderConfig");
        match self.version {
            Version::V5 => {
                let answer: PrepareProviderConfigResponse = self.call(&path, &request).await?;
                Ok(Prepared {
                    config: answer.prepared_config.or(request.config),
                    diagnostics: answer.diagnostics,
                })
            }
            Version::V6 => {
                let answer: ValidateProviderConfigResponse = self.call(&path, &request).await?;
                Ok(Prepared {
                    config: request.config,
                    diagnostics: answer.diagnostics,
                })
            }
        }
    }

    /// Gives the provider its configuration. A process takes it once: whoever comes later gets the first answer again.
    pub async fn configure(
        &self,
        request: &ConfigureRequest,
    ) -> Result<DiagnosticsResponse, CallError> {
        let request = ConfigureRequest {
            config: or_null(&request.config),
            ..request.clone()
        };
        let path = self.version.either("Configure", "ConfigureProvider");
        self.call(&path, &request).await
    }

    /// What the provider finds wrong with a resource.
    pub async fn validate_resource(
        &self,
        request: &ValidateConfigRequest,
    ) -> Result<DiagnosticsResponse, CallError> {
        let request = ValidateConfigRequest {
            config: or_null(&request.config),
            ..request.clone()
        };
        let path = self
            .version
            .either("ValidateResourceTypeConfig", "ValidateResourceConfig");
        self.call(&path, &request).await
    }

    /// What the provider finds wrong with a data source.
    pub async fn validate_data_source(
        &self,
        request: &ValidateConfigRequest,
    ) -> Result<DiagnosticsResponse, CallError> {
        let request = ValidateConfigRequest {
            config: or_null(&request.config),
            ..request.clone()
        };
        let path = self
            .version
            .either("ValidateDataSourceConfig", "ValidateDataResourceConfig");
        self.call(&path, &request).await
    }

    /// A stored state as the present schema has it.
    pub async fn upgrade_state(
        &self,
        request: &UpgradeResourceStateRequest,
    ) -> Result<UpgradeResourceStateResponse, CallError> {
        self.call(&self.version.method("UpgradeResourceState"), request)
            .await
    }

    /// What is there now.
    pub async fn read(
        &self,
        request: &ReadResourceRequest,
    ) -> Result<ReadResourceResponse, CallError> {
        let request = ReadResourceRequest {
            current_state: or_null(&request.current_state),
            ..request.clone()
        };
        self.call(&self.version.method("ReadResource"), &request)
            .await
    }

    /// What would have to be done.
    pub async fn plan(
        &self,
        request: &PlanResourceChangeRequest,
    ) -> Result<PlanResourceChangeResponse, CallError> {
        let request = PlanResourceChangeRequest {
            prior_state: or_null(&request.prior_state),
            proposed_new_state: or_null(&request.proposed_new_state),
            config: or_null(&request.config),
            ..request.clone()
        };
        self.call(&self.version.method("PlanResourceChange"), &request)
            .await
    }

    /// Applies a change, once for all calls with this key: a later one gets the answer of the first, until that is
    /// [`taken`](Self::taken). It is carried out to its end also if nobody waits for it any more.
    pub async fn apply(
        &self,
        key: &str,
        request: &ApplyResourceChangeRequest,
    ) -> Result<ApplyResourceChangeResponse, CallError> {
        self.apply_in("", key, request).await
    }

    /// The same, and where the provider leads is kept with the answer: see [`Self::realm_of`].
    pub(crate) async fn apply_in(
        &self,
        realm: &str,
        key: &str,
        request: &ApplyResourceChangeRequest,
    ) -> Result<ApplyResourceChangeResponse, CallError> {
        let request = ApplyResourceChangeRequest {
            prior_state: or_null(&request.prior_state),
            planned_state: or_null(&request.planned_state),
            config: or_null(&request.config),
            ..request.clone()
        };
        let mut message = Request::new(Bytes::from(request.encode_to_vec()));
        message.metadata_mut().insert(KEY, ascii(key)?);
        let realm = MetadataValue::from_bytes(realm.as_bytes());
        message.metadata_mut().insert_bin(REALM, realm);
        let path = self.version.method("ApplyResourceChange");
        let answer = call(&self.channel, &path, message).await.map_err(told)?;
        if answer.metadata().contains_key(IS_ANSWER) {
            self.opened(key, answer.get_ref())
        } else {
            decoded(answer.into_inner())
        }
    }

    /// What became of the call with this key, whichever provider of this host has got it.
    pub async fn outcome(&self, key: &str) -> Result<Outcome, CallError> {
        self.ask(OUTCOME, key).await
    }

    /// The same once it has ended: it does not run any more.
    pub async fn ended(&self, key: &str) -> Result<Outcome, CallError> {
        self.ask(AWAIT, key).await
    }

    /// Where the provider led when it got the call with this key; none if that has not ended, or can't be read.
    pub(crate) async fn realm_of(&self, key: &str) -> Result<Option<String>, CallError> {
        let request = KeyRequest {
            key: key.to_owned(),
        };
        let answer: OutcomeResponse = self.call(OUTCOME, &request).await?;
        if answer.state() != State::Answered {
            return Ok(None);
        }
        let kept = open_answer(&self.seals, key, &answer.answer).ok();
        Ok(kept
            .map(|kept| kept.realm)
            .filter(|realm| !realm.is_empty()))
    }

    async fn ask(&self, path: &str, key: &str) -> Result<Outcome, CallError> {
        let request = KeyRequest {
            key: key.to_owned(),
        };
        let answer: OutcomeResponse = self.call(path, &request).await?;
        Ok(match answer.state() {
            State::Unknown => Outcome::Unknown,
            State::Runs => Outcome::Runs,
            State::Answered => Outcome::Answered(self.opened(key, &answer.answer)),
        })
    }

    /// The answer to the call with this key is safe elsewhere. It is forgotten here, and the key is new again.
    pub async fn taken(&self, key: &str) -> Result<(), CallError> {
        let request = KeyRequest {
            key: key.to_owned(),
        };
        let Empty {} = self.call(TAKEN, &request).await?;
        Ok(())
    }

    /// By what objects are known for good. Older providers refuse the call.
    pub async fn identity_schemas(&self) -> Result<IdentitySchemasResponse, CallError> {
        let path = self.version.method("GetResourceIdentitySchemas");
        self.call(&path, &Empty {}).await
    }

    /// What has this id.
    pub async fn import(
        &self,
        request: &ImportResourceStateRequest,
    ) -> Result<ImportResourceStateResponse, CallError> {
        self.call(&self.version.method("ImportResourceState"), request)
            .await
    }

    /// The objects of a type. The keeper collects the provider's stream.
    pub(crate) async fn list(
        &self,
        request: &ListResourceRequest,
    ) -> Result<Vec<ListResourceEvent>, CallError> {
        let path = self.version.method("ListResource");
        let all: Collected = self.call(&path, request).await?;
        all.messages.into_iter().map(decoded).collect()
    }

    /// What a data source says.
    pub async fn read_data_source(
        &self,
        request: &ReadDataSourceRequest,
    ) -> Result<ReadDataSourceResponse, CallError> {
        let request = ReadDataSourceRequest {
            config: or_null(&request.config),
            ..request.clone()
        };
        self.call(&self.version.method("ReadDataSource"), &request)
            .await
    }

    /// Asks the provider to break off all that it does, for whomever. Says what went wrong, if anything.
    pub async fn stop(&self) -> Result<Option<String>, CallError> {
        let path = self.version.either("Stop", "StopProvider");
        let answer: StopResponse = self.call(&path, &Empty {}).await?;
        Ok(Some(answer.error).filter(|error| !error.is_empty()))
    }

    async fn call<M: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<M, CallError> {
        let request = Request::new(Bytes::from(request.encode_to_vec()));
        let answer = call(&self.channel, path, request).await.map_err(told)?;
        decoded(answer.into_inner())
    }

    fn opened(&self, key: &str, stored: &[u8]) -> Result<ApplyResourceChangeResponse, CallError> {
        let answer = open_answer(&self.seals, key, stored).map_err(CallError::Garbage)?;
        match answer {
            Answer {
                response: Some(response),
                ..
            } => decoded(response),
            Answer {
                gone: true,
                message,
                begun,
                ..
            } => Err(CallError::Gone { message, begun }),
            Answer { code, message, .. } => Err(CallError::Refused {
                code: Code::from(code),
                message,
            }),
        }
    }
}

/// What is sent for a value that is there or not.
fn or_null(value: &Option<DynamicValue>) -> Option<DynamicValue> {
    let null = || DynamicValue {
        msgpack: Bytes::from_static(&[MSGPACK_NIL]),
        json: Bytes::new(),
    };
    Some(value.clone().unwrap_or_else(null))
}

fn ascii(key: &str) -> Result<AsciiMetadataValue, CallError> {
    MetadataValue::try_from(key).map_err(|_| CallError::Refused {
        code: Code::InvalidArgument,
        message: format!("`{key}` can't be a key: it must be visible ASCII"),
    })
}

fn decoded<M: Message + Default>(answer: Bytes) -> Result<M, CallError> {
    M::decode(answer).map_err(|error| CallError::Garbage(error.to_string()))
}

fn told(status: Status) -> CallError {
    let said = status.metadata().get(GONE);
    if said.is_none() && status.source().is_none() {
        return CallError::Refused {
            code: status.code(),
            message: status.message().to_owned(),
        };
    }
    CallError::Gone {
        // A connection that breaks tells nothing of how far the call came.
        begun: said.is_none_or(|said| said == "begun"),
        message: match said {
            Some(_) => status.message().to_owned(),
            None => format!(
                "the connection to the provider is broken: {}",
                status.message()
            ),
        },
    }
}
