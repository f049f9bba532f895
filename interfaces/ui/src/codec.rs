//! Messages of any call, by the description of the protocol: JSON to a page, bytes to the services.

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

/// The calls of pages are those of clients; members and workers have others.
const PACKAGE: &str = "anneal.v1.";

/// One call of the protocol.
#[derive(Clone, Debug)]
pub(crate) struct Method {
    pub(crate) path: String,
    input: MessageDescriptor,
    output: MessageDescriptor,
}

impl Method {
    /// `None`: there is no such call.
    pub(crate) fn find(service: &str, method: &str) -> Option<Self> {
        let pool = PROTOCOL.as_ref()?;
        let service = pool.get_service_by_name(service)?;
        let is_clients = service.full_name().starts_with(PACKAGE);
        let found = service.methods().find(|it| it.name() == method);
        let found = found.filter(|_| is_clients)?;
        Some(Self {
            path: format!("/{}/{method}", service.full_name()),
            input: found.input(),
            output: found.output(),
        })
    }

    /// A message that a page sends.
    ///
    /// # Errors
    /// It is none; says where.
    pub(crate) fn read(&self, line: &str) -> Result<DynamicMessage, String> {
        let mut json = serde_json::Deserializer::from_str(line);
        let message = DynamicMessage::deserialize(self.input.clone(), &mut json);
        let message = message.map_err(|error| error.to_string())?;
        json.end().map_err(|error| error.to_string())?;
        Ok(message)
    }
}

/// As pages read it: with the names of the protocol and whatever has its default, numbers as numbers.
pub(crate) fn json(message: &DynamicMessage) -> Result<Value, String> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .skip_default_fields(false)
        .stringify_64_bit_integers(false);
    let json = message.serialize_with_options(serde_json::value::Serializer, &options);
    json.map_err(|error| error.to_string())
}

/// What stands with a refusal.
pub(crate) fn detail(bytes: &[u8]) -> Option<Value> {
    let described = PROTOCOL
        .as_ref()?
        .get_message_by_name("anneal.v1.ErrorDetail")?;
    let message = DynamicMessage::decode(described, bytes).ok()?;
    json(&message).ok()
}

impl Codec for Method {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Bytes;
    type Decoder = Messages;

    fn encoder(&mut self) -> Bytes {
        Bytes
    }

    fn decoder(&mut self) -> Messages {
        Messages(self.output.clone())
    }
}

pub(crate) struct Bytes;

impl Encoder for Bytes {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, item: DynamicMessage, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let encoded = item.encode(into);
        encoded.map_err(|error| Status::internal(error.to_string()))
    }
}

pub(crate) struct Messages(MessageDescriptor);

impl Decoder for Messages {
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
    fn messages_go_there_and_back_and_mistakes_are_told() {
        let show = Method::find("anneal.v1.Stacks", "Show").expect("a call");
        assert_eq!(show.path, "/anneal.v1.Stacks/Show");
        let message = show.read(r#"{"namespace": "team", "name": "shöp"}"#);
        let json = json(&message.expect("a message")).expect("JSON");
        assert_eq!(json["name"], "shöp");
        assert_eq!(json["local"], false, "defaults are there");
        for wrong in ["", "{", r#"{"nmae": "x"}"#, r#"{"name": 1}"#, "{} {}"] {
            assert!(show.read(wrong).is_err(), "{wrong}");
        }
        for none in [
            ("anneal.peer.v1.Peer", "Vote"),
            ("anneal.v1.Stacks", "Shwo"),
        ] {
            assert!(Method::find(none.0, none.1).is_none());
        }
    }
}
