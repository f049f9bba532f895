//! Converts between JSON and protobuf for any RPC, using the protocol's descriptors.

use std::sync::LazyLock;

use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use serde_json::Value;
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

static PROTOCOL: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(anneal_proto::DESCRIPTORS).ok());

/// The only package exposed to the web UI. Peer and worker RPCs are in other packages.
const CLIENT_API_PACKAGE: &str = "anneal.v1.";

/// An RPC method and the descriptors of its messages.
#[derive(Clone, Debug)]
pub(crate) struct Method {
    pub(crate) path: String,
    input: MessageDescriptor,
    output: MessageDescriptor,
}

impl Method {
    /// Looks up a method of the client API. Returns `None` for unknown or internal methods.
    pub(crate) fn find(service: &str, method: &str) -> Option<Self> {
        let pool = PROTOCOL.as_ref()?;
        let service = pool.get_service_by_name(service)?;
        let is_client_api = service.full_name().starts_with(CLIENT_API_PACKAGE);
        let found = service
            .methods()
            .find(|candidate| candidate.name() == method);
        let found = found.filter(|_| is_client_api)?;
        Some(Self {
            path: format!("/{}/{method}", service.full_name()),
            input: found.input(),
            output: found.output(),
        })
    }

    /// Parses a request message from a line of JSON.
    ///
    /// # Errors
    ///
    /// Returns an error if the line is not a valid request message. The error includes the
    /// position.
    pub(crate) fn parse_request(&self, line: &str) -> Result<DynamicMessage, String> {
        let mut json = serde_json::Deserializer::from_str(line);
        let message = DynamicMessage::deserialize(self.input.clone(), &mut json);
        let message = message.map_err(|error| error.to_string())?;
        json.end().map_err(|error| error.to_string())?;
        Ok(message)
    }
}

/// Serializes a message for the web UI, with the original field names, default values included, and
/// 64-bit integers as numbers.
pub(crate) fn to_json(message: &DynamicMessage) -> Result<Value, String> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false)
        .stringify_64_bit_integers(false);
    let json = message.serialize_with_options(serde_json::value::Serializer, &options);
    json.map_err(|error| error.to_string())
}

/// Decodes the `ErrorDetail` of a gRPC status into JSON.
pub(crate) fn error_detail(bytes: &[u8]) -> Option<Value> {
    let descriptor = PROTOCOL
        .as_ref()?
        .get_message_by_name("anneal.v1.ErrorDetail")?;
    let message = DynamicMessage::decode(descriptor, bytes).ok()?;
    to_json(&message).ok()
}

impl Codec for Method {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = MessageEncoder;
    type Decoder = MessageDecoder;

    fn encoder(&mut self) -> MessageEncoder {
        MessageEncoder
    }

    fn decoder(&mut self) -> MessageDecoder {
        MessageDecoder(self.output.clone())
    }
}

pub(crate) struct MessageEncoder;

impl Encoder for MessageEncoder {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let encoded = item.encode(into);
        encoded.map_err(|error| Status::internal(error.to_string()))
    }
}

pub(crate) struct MessageDecoder(MessageDescriptor);

impl Decoder for MessageDecoder {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), from);
        message
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_round_trip_and_invalid_input_is_rejected() {
        let show = Method::find("anneal.v1.Stacks", "Show").expect("the method exists");
        assert_eq!(show.path, "/anneal.v1.Stacks/Show");
        let message = show.parse_request(r#"{"namespace": "team", "name": "shöp"}"#);
        let json = to_json(&message.expect("the request is valid")).expect("JSON");
        assert_eq!(json["name"], "shöp");
        assert_eq!(json["local"], false, "default values should be included");
        for wrong in ["", "{", r#"{"nmae": "x"}"#, r#"{"name": 1}"#, "{} {}"] {
            assert!(show.parse_request(wrong).is_err(), "{wrong}");
        }
        for unknown in [
            ("anneal.peer.v1.Peer", "Vote"),
            ("anneal.v1.Stacks", "Shwo"),
        ] {
            assert!(Method::find(unknown.0, unknown.1).is_none());
        }
    }
}
