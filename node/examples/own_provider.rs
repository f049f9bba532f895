//! Starts a member with a custom resource type, `notes::Note`, and creates a stack that uses the
//! type.
//!
//! Run with `cargo run -p anneal-node --example own_provider`.

use std::{error::Error, fs, io::ErrorKind, path::PathBuf, sync::Arc};

use anneal_client::{Client, StackName, Submission};
use anneal_node::{Config, Member};
use anneal_provider::{
    CallContext, Failure, Kind, ObjectState, Objects, PropertySchema, Registry, SimpleProvider,
    TypeSchema, Values,
};

const TEMPLATE: &str = "
heat_template_version: 2021-04-16
resources: {note: {type: 'notes::Note', properties: {text: hello}}}";

/// A provider that stores each note as a file in the given directory. The file name is the note's
/// instance id.
struct Notes(PathBuf);

#[async_trait::async_trait]
impl Objects for Notes {
    async fn make(&self, ctx: &CallContext, wanted: &Values) -> Result<ObjectState, Failure> {
        fs::write(self.0.join(&ctx.instance_id), wanted["text"].to_string())?;
        Ok(ObjectState::named(&ctx.instance_id))
    }
    async fn find(&self, ctx: &CallContext) -> Result<Option<ObjectState>, Failure> {
        let exists = self.0.join(&ctx.instance_id).try_exists()?;
        Ok(exists.then(|| ObjectState::named(&ctx.instance_id)))
    }
    async fn delete(&self, ctx: &CallContext) -> Result<(), Failure> {
        match fs::remove_file(self.0.join(&ctx.instance_id)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (notes, state) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let mut note = TypeSchema::new("notes::Note", "A text to remember.");
    note.properties = vec![PropertySchema::new("text", &[Kind::String], "The text.")];
    let mut types = Registry::empty();
    types.add(Arc::new(SimpleProvider::new(
        note,
        Notes(notes.path().into()),
    )))?;
    let mut config = Config::new(state.path());
    config.listen = Some("127.0.0.1:0".into());
    let member = Member::start(config, types).await?;
    let up = Submission::up(StackName::new("notes"), "notes.yaml", TEMPLATE);
    Client::connect(member.address())?.converge(&up).await?;
    println!("notes: {}", fs::read_dir(notes.path())?.count());
    Ok(member.shutdown().await?)
}
