//! `Anneal::File`: a file with its content and permissions.
//!
//! The content is written to a temporary file that is then renamed, so readers never see a partial
//! file.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::excerpt::TextWindow;
use super::fs_util::{error_before_effect, is_not_found};
use super::inspect::{ContentSummary, OpenedObject, WHOLE_TEXT_BYTES};
use super::object::{FsObject, Placement};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{boolean, digest, given, optional_text, text};
use anneal_provider_core::request::{ObjectState, PropertyDifference, Values};
use anneal_provider_core::sandbox::PinnedPath;
use anneal_provider_core::schema::{
    AttributeSchema, Kind, Nested, OnChange, PropertySchema, TypeSchema,
};

/// The desired state of a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct File {
    #[serde(flatten)]
    place: Placement,
    digest: String,
    overwrite: bool,
    /// The desired content of the file, or `None` if only its digest is known. Not persisted,
    /// because the content may be large or secret.
    #[serde(skip)]
    content: Option<Vec<u8>>,
}

/// Parses the `content` property, which is either a string or `{base64: …}`.
fn content(properties: &Values) -> Result<Vec<u8>, Failure> {
    let Some(Value::Object(encoded)) = given(properties, "content") else {
        let text = optional_text(properties, "content")?.unwrap_or_default();
        return Ok(text.into_bytes());
    };
    // Tools such as `base64` wrap their output, so ignore whitespace.
    let encoded: Vec<u8> = text(encoded, "base64")?
        .into_bytes()
        .into_iter()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();
    STANDARD
        .decode(encoded)
        .map_err(|error| Failure::refused(format!("property `content`: invalid base64: {error}")))
}

impl FsObject for File {
    const NOUN: &'static str = "file";
    const DEFAULT_MODE: u32 = 0o644;
    const MODE_DESCRIPTION: &'static str = "The permissions, in octal notation. If omitted, new \
        secret content gets 0600, and a more private file stays so.";
    const CONFLICT_HINT: &'static str = "; set `overwrite: true` to replace the file";
    const RECREATE_ON_CHANGE: bool = true;

    fn schema() -> TypeSchema {
        let mut schema = TypeSchema::new(
            "Anneal::File",
            "A file on the engine's host, written atomically. An existing file that does not \
             belong to the resource is a conflict unless `overwrite` is true. Only a file \
             that belongs to the resource is ever deleted. Changing `path` replaces the file.",
        );
        schema.properties = vec![
            PropertySchema::new(
                "content",
                &[Kind::String, Kind::Map],
                "The file content: a string, or `{base64: …}` for binary data. `get_file` \
                 returns the form that suits the file.",
            )
            .default("")
            .nested(Nested::Keys(vec![
                PropertySchema::new("base64", &[Kind::String], "The content, encoded as base64.")
                    .required(),
            ])),
            PropertySchema::new(
                "overwrite",
                &[Kind::Boolean],
                "Overwrite the file if it already exists.",
            )
            .default(false),
        ];
        schema.stateful = false;
        schema.attributes = vec![
            AttributeSchema::new("path", Kind::String, "The absolute path of the file."),
            AttributeSchema::new(
                "digest",
                Kind::String,
                "The SHA-256 digest of the content, as `sha256:…`.",
            )
            .computed_from("content"),
        ];
        schema
    }

    fn parse(properties: &Values, placement: Placement) -> Result<Self, Failure> {
        let content = content(properties)?;
        Ok(Self {
            place: placement,
            digest: digest(&content),
            overwrite: boolean(properties, "overwrite", false)?,
            content: Some(content),
        })
    }

    fn placement(&self) -> &Placement {
        &self.place
    }

    fn placement_mut(&mut self) -> &mut Placement {
        &mut self.place
    }

    fn adopts_existing(&self) -> bool {
        self.overwrite
    }

    fn compare(&self, properties: &Values, comparison: &mut Comparison<'_>) -> Result<(), Failure> {
        comparison.property("content", OnChange::InPlace, || {
            Ok(digest(&content(properties)?) != self.digest)
        })?;
        comparison.property("overwrite", OnChange::InPlace, || {
            Ok(boolean(properties, "overwrite", false)? != self.overwrite)
        })
    }

    fn has_new_secret(&self, ctx: &CallContext, previous: Option<&Self>) -> bool {
        previous.is_none_or(|previous| previous.digest != self.digest)
            && (ctx.progress.as_ref()).is_some_and(|progress| progress.has_secret("content"))
    }

    fn create_at(&self, at: &Path) -> io::Result<fs::File> {
        let mut file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(at)?;
        let content = self.content.as_deref();
        file.write_all(
            content
                .expect("a file is only written from parsed properties, which include the content"),
        )?;
        Ok(file)
    }

    fn attributes(&self) -> Values {
        digest_attribute(&self.digest)
    }

    fn diff_content(
        &self,
        opened: &mut OpenedObject,
        object: &mut ObjectState,
    ) -> io::Result<Option<PropertyDifference>> {
        let desired = self.content.as_deref();
        let found = opened.compare_content(desired.unwrap_or_default())?;
        object.attributes.extend(digest_attribute(&found.digest));
        if found.digest == self.digest {
            return Ok(None);
        }
        let desired = desired.and_then(|bytes| std::str::from_utf8(bytes).ok());
        let (desired, found) = match desired.zip(as_text(&found)) {
            Some((desired, text))
                if text.text.len() == found.length && desired.len() <= WHOLE_TEXT_BYTES =>
            {
                (desired.to_owned(), text.text.to_owned())
            }
            Some((desired, text)) => (
                TextWindow::whole(desired).excerpt(found.differs_at),
                text.excerpt(found.differs_at),
            ),
            None => (
                prefixed_digest(&self.digest),
                prefixed_digest(&found.digest),
            ),
        };
        Ok(Some(PropertyDifference {
            path: PropertyPath::property("content"),
            desired: desired.into(),
            found: found.into(),
        }))
    }

    fn remove(_ctx: &CallContext, path: &Path, _known: Option<&Self>) -> Result<bool, Failure> {
        match PinnedPath::new(path).and_then(fs::remove_file) {
            Ok(()) => Ok(true),
            Err(error) if is_not_found(&error) => Ok(false),
            Err(error) => Err(error_before_effect("cannot delete", path, &error)),
        }
    }

    fn is_kind(opened: &OpenedObject) -> bool {
        !opened.is_dir
    }
}

fn as_text(found: &ContentSummary) -> Option<TextWindow<'_>> {
    match &found.whole {
        Some(whole) => TextWindow::from_bytes(whole, 0, found.length),
        None => TextWindow::from_bytes(&found.window, found.window_offset, found.length),
    }
}

fn prefixed_digest(digest: &str) -> String {
    format!("sha256:{digest}")
}

fn digest_attribute(digest: &str) -> Values {
    Values::from_iter([("digest".to_owned(), json!(prefixed_digest(digest)))])
}
