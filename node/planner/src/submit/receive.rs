//! A submission as it arrives: a header, then texts in parts, put together within bounds. Knows nothing of what the
//! texts say.

use std::{collections::BTreeMap, sync::Arc};

use anneal_definition::Limits;
use anneal_proto::v1::{self, submit_chunk::Chunk, text_part::Kind};
use bytes::Bytes;
use uuid::Uuid;

use super::{
    export::{Export, Left},
    memory::Claim,
    refusal::{Refused, TooLarge},
};

/// Environments and files of one submission.
const TEXTS_LIMIT: usize = 10_000;
/// All texts of one submission together are at most so many times as large as a template may be: there is room for as much in
/// files.
const TEXTS_TOGETHER: usize = 2;
/// Bytes of template that take as much memory as one value of an export, which is parsed as a whole.
const EXPORT_VALUE_BYTES: usize = 25;
/// What moves the bound of templates.
const TEMPLATE_FLAG: &str = "--max-template-bytes";
/// A text is kept in pieces of up to so many bytes until it is whole: one that grew in one piece would be copied again and again.
const PIECE_BYTES: usize = 1024 * 1024;
/// Characters of a stack's name, as in Heat.
const NAME_LIMIT: usize = 255;
/// Characters of who asks.
pub const AUTHOR_LIMIT: usize = 255;
/// The namespace of a request that names none.
const DEFAULT_NAMESPACE: &str = "default";

/// A text that was submitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text {
    /// A path, for messages and for `get_file`.
    pub name: String,
    /// Its content.
    pub data: Bytes,
}

/// A submission, whole.
#[derive(Debug, Clone)]
pub struct Received {
    /// Who, what and how.
    pub header: v1::SubmitHeader,
    /// The template, or the patch document.
    pub document: Text,
    /// In order; a later one wins.
    pub environments: Vec<Text>,
    /// What `get_file` may refer to, by path.
    pub files: BTreeMap<String, Arc<[u8]>>,
    /// What it may use while it is worked on.
    pub memory: Claim,
    /// The document was in an exported stack, whose objects are taken over.
    pub is_export: bool,
    /// What that one has left.
    pub left: Left,
}

impl Received {
    /// The request's id.
    ///
    /// # Errors
    /// If it is not a version 7 UUID.
    pub fn request_id(&self) -> Result<anneal_statemachine::id::RequestId, Refused> {
        request_id(&self.header.request_id)
    }
}

/// Reads a request id.
///
/// # Errors
/// If it is not a version 7 UUID: requests are forgotten by the time in their id.
pub fn request_id(text: &str) -> Result<anneal_statemachine::id::RequestId, Refused> {
    let id = Uuid::parse_str(text)
        .ok()
        .filter(|id| id.get_version_num() == 7)
        .ok_or_else(|| {
            Refused::Argument(format!("`{text}` is no request id: expected a UUIDv7"))
        })?;
    Ok(anneal_statemachine::id::RequestId(*id.as_bytes()))
}

/// The namespace that a request means.
///
/// # Errors
/// If it can be no name.
pub fn namespace(given: &str) -> Result<&str, Refused> {
    if given.is_empty() {
        return Ok(DEFAULT_NAMESPACE);
    }
    // It may be the id of a project, and those begin with a digit as often as not.
    check("namespace", given, |first| first.is_ascii_alphanumeric())?;
    Ok(given)
}

/// What the names begin with under which the cluster itself makes revisions.
const BY_CLUSTER: &str = "anneal (";

/// Who asks where nobody does: why the cluster does so itself.
pub(crate) fn by_cluster(why: &str) -> anneal_statemachine::id::Text {
    format!("{BY_CLUSTER}{why})").into()
}

/// Whether nobody asked for a revision.
pub fn is_by_cluster(by: &str) -> bool {
    by.starts_with(BY_CLUSTER)
}

/// Who asks, as the client says it; `None`: it does not say.
///
/// # Errors
/// If it is too long, more than one line of text, or what only the cluster says.
pub fn author(given: &str) -> Result<Option<anneal_statemachine::id::Text>, Refused> {
    let given = given.trim();
    if given.chars().count() > AUTHOR_LIMIT || given.contains(char::is_control) {
        return Err(Refused::Argument(format!(
            "who asks (`by`) is one line of at most {AUTHOR_LIMIT} characters, without control characters"
        )));
    }
    if is_by_cluster(given) {
        let message = format!(
            "who asks (`by`) does not begin with {BY_CLUSTER:?}: so the cluster calls itself"
        );
        return Err(Refused::Argument(message));
    }
    Ok(Some(given)
        .filter(|given| !given.is_empty())
        .map(Into::into))
}

/// Checks a name by Heat's rule for stacks.
///
/// # Errors
/// If it does not begin with a letter, is too long, or has other characters than letters, digits, `_`, `.`, `-`.
pub fn check_name(what: &str, name: &str) -> Result<(), Refused> {
    check(what, name, |first| first.is_ascii_alphabetic())
}

fn check(what: &str, name: &str, may_begin: fn(char) -> bool) -> Result<(), Refused> {
    let begins = name.chars().next().is_some_and(may_begin);
    let goes_on = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'));
    if begins && goes_on && name.len() <= NAME_LIMIT {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_LIMIT).collect();
    let first = if may_begin('0') {
        "a letter or digit"
    } else {
        "a letter"
    };
    Err(Refused::Argument(format!(
        "`{shown}` can be no {what}: it begins with {first}, goes on with letters, digits, `_`, `.` or `-`, and has \
         at most {NAME_LIMIT} characters"
    )))
}

/// Puts a submission together, chunk by chunk. What is too large is refused with the first byte too many, and before that if
/// it says how large it is.
#[derive(Debug)]
pub struct Receiver {
    limits: Arc<Limits>,
    memory: Claim,
    header: Option<v1::SubmitHeader>,
    texts: Vec<Arriving>,
    bytes: usize,
    /// Upper bound of the number of JSON values in the export so far.
    export_values: usize,
    whole: bool,
}

/// A text of which more may come.
#[derive(Debug)]
struct Arriving {
    kind: Kind,
    name: String,
    /// The chunks received so far, in order. Nothing is allocated for the announced size, because
    /// the upload may stall.
    pieces: Vec<Vec<u8>>,
    bytes: usize,
    /// As it said itself; 0: it did not.
    told_bytes: usize,
}

impl Arriving {
    fn new(part: &v1::TextPart) -> Self {
        Self {
            kind: part.kind(),
            name: part.name.clone(),
            pieces: Vec::new(),
            bytes: 0,
            told_bytes: usize::try_from(part.size).unwrap_or(usize::MAX),
        }
    }

    fn take(&mut self, part: &[u8]) {
        self.bytes += part.len();
        match self.pieces.last_mut() {
            Some(last) if last.len() + part.len() <= last.capacity().max(PIECE_BYTES) => {
                last.extend_from_slice(part);
            }
            _ => self.pieces.push(part.to_vec()),
        }
    }

    /// What is sure to come of it.
    fn size(&self) -> usize {
        self.bytes.max(self.told_bytes)
    }

    fn check(&self, limits: &Limits) -> Result<(), TooLarge> {
        let (what, limit, flag) = match self.kind {
            Kind::File => ("file", limits.scalar_bytes, "--max-scalar-bytes"),
            Kind::Environment => ("environment", limits.text_bytes, TEMPLATE_FLAG),
            Kind::Template | Kind::Export | Kind::Unspecified => {
                ("template", limits.text_bytes, TEMPLATE_FLAG)
            }
        };
        if self.size() <= limit {
            return Ok(());
        }
        Err(TooLarge::Bytes {
            what: format!("{what} `{}`", self.name),
            size: Some(self.told_bytes).filter(|told| *told > limit),
            limit,
            flag: Some(flag),
        })
    }

    /// In one piece. A large one that was in several takes some tens of milliseconds.
    fn joined(mut self) -> Text {
        let data = match self.pieces.len() {
            0 | 1 => self.pieces.pop().unwrap_or_default(),
            _ => {
                let mut data = Vec::with_capacity(self.bytes);
                for piece in self.pieces {
                    data.extend_from_slice(&piece);
                }
                data
            }
        };
        Text {
            name: self.name,
            data: data.into(),
        }
    }
}

impl Receiver {
    /// Nothing has come yet.
    pub fn new(limits: Arc<Limits>, memory: Claim) -> Self {
        Self {
            limits,
            memory,
            header: None,
            texts: Vec::new(),
            bytes: 0,
            export_values: 0,
            whole: false,
        }
    }

    /// Takes the next chunk.
    ///
    /// # Errors
    /// If it is out of order, or a bound is passed.
    pub fn take(&mut self, chunk: v1::SubmitChunk) -> Result<(), Refused> {
        match chunk.chunk {
            Some(Chunk::Header(mut header)) if self.header.is_none() => {
                header.namespace = namespace(&header.namespace)?.to_owned();
                check_name("stack name", &header.name)?;
                author(&header.by)?;
                self.memory.belongs_to(&header.namespace);
                self.header = Some(header);
                Ok(())
            }
            Some(Chunk::Text(part)) if self.header.is_some() && !self.whole => self.take_part(part),
            Some(Chunk::End(end)) if end.bytes == self.bytes as u64 => {
                self.whole = true;
                Ok(())
            }
            _ => Err(Refused::Argument(
                "a submission is one header, then texts, then its end".to_owned(),
            )),
        }
    }

    fn take_part(&mut self, part: v1::TextPart) -> Result<(), Refused> {
        if part.offset == 0 {
            self.begin(&part)?;
        }
        let kind = part.kind();
        let text = self.texts.last_mut().filter(|last| {
            last.kind == kind && last.name == part.name && last.bytes as u64 == part.offset
        });
        let Some(text) = text else {
            return Err(Refused::Argument(format!(
                "part of `{}` at {} does not follow what came before",
                part.name, part.offset
            )));
        };
        text.take(&part.data);
        text.check(&self.limits)?;
        self.bytes += part.data.len();
        if kind == Kind::Export {
            let separators = part.data.iter().filter(|byte| b",[{".contains(byte));
            self.export_values += separators.count();
        }
        let limit = self.limits.text_bytes.saturating_mul(TEXTS_TOGETHER);
        match self.expected_bytes() > limit {
            true => Err(TooLarge::Bytes {
                what: "all that is submitted together".to_owned(),
                size: None,
                limit,
                flag: Some(TEMPLATE_FLAG),
            }
            .into()),
            false => Ok(()),
        }
    }

    /// Another text.
    fn begin(&mut self, part: &v1::TextPart) -> Result<(), Refused> {
        if self.texts.len() >= TEXTS_LIMIT {
            return Err(TooLarge::new("texts in a submission", TEXTS_LIMIT).into());
        }
        let (kind, name) = (part.kind(), part.name.clone());
        let is_document = |kind| matches!(kind, Kind::Template | Kind::Export);
        let is_second = is_document(kind) && self.texts.iter().any(|text| is_document(text.kind));
        if is_second || kind == Kind::Unspecified {
            let message =
                format!("`{name}` is neither the one document, nor an environment or file");
            return Err(Refused::Argument(message));
        }
        let text = Arriving::new(part);
        // Before there is room made for it.
        text.check(&self.limits)?;
        self.texts.push(text);
        Ok(())
    }

    /// Accounts for the bytes received so far.
    ///
    /// # Errors
    /// The submission can never fit into memory, or does not fit beside the namespace's other uploads.
    pub async fn make_room(&self) -> Result<(), Refused> {
        let announced = self.expected_bytes() + self.export_values * EXPORT_VALUE_BYTES;
        self.memory.upload(self.bytes, announced).await
    }

    /// Bytes of all texts that have come, and of what is sure to come of the last.
    fn expected_bytes(&self) -> usize {
        let ahead = self.texts.last().map_or(0, |last| last.size() - last.bytes);
        self.bytes.saturating_add(ahead)
    }

    /// Whether [`Self::end`] takes longer than an async thread may be held.
    pub fn is_large(&self) -> bool {
        self.bytes > PIECE_BYTES
    }

    /// The submission, once every chunk was taken.
    ///
    /// # Errors
    /// If the header, the document or the end is missing, or a name can be none.
    pub fn end(self) -> Result<Received, Refused> {
        if !self.whole {
            // What is left of a template would be carried out as if the rest had been taken out of it.
            return Err(Refused::Argument(
                "a submission that was cut off".to_owned(),
            ));
        }
        let mut header = self
            .header
            .ok_or_else(|| Refused::Argument("a submission without a header".to_owned()))?;
        let mut document = None;
        let mut environments = Vec::new();
        let mut files = BTreeMap::new();
        let mut is_export = false;
        let mut left = Left::default();
        for text in self.texts {
            match text.kind {
                Kind::Template | Kind::Unspecified => document = Some(text.joined()),
                Kind::Export => {
                    let text = text.joined();
                    let export = Export::read(&text)?;
                    is_export = true;
                    document = Some(export.document(&text.name));
                    // What is given beside it wins.
                    environments.splice(0..0, export.environment(&text.name));
                    for (name, content) in export.files() {
                        files.entry(name).or_insert(content);
                    }
                    header.tags = header.tags.or(export.tags());
                    let named = |import: &v1::Import| {
                        let mut given = header.imports.iter();
                        given.any(|given| given.resource == import.resource)
                    };
                    left = export.left();
                    let imports = std::mem::take(&mut left.imports).into_iter();
                    let imports: Vec<_> = imports.filter(|import| !named(import)).collect();
                    header.imports.extend(imports);
                }
                Kind::Environment => environments.push(text.joined()),
                Kind::File => {
                    let Text { name, data } = text.joined();
                    files.insert(name, Arc::from(&*data));
                }
            }
        }
        if is_export && header.verb() != v1::Verb::Create {
            let message = "an exported stack becomes a new one: only a create takes it";
            return Err(Refused::Argument(message.to_owned()));
        }
        let nothing = || Text {
            name: String::new(),
            data: Bytes::new(),
        };
        let document = document
            .or_else(|| header.keep_absent.then(nothing))
            .ok_or_else(|| Refused::Argument("a submission without a document".to_owned()))?;
        Ok(Received {
            header,
            document,
            environments,
            files,
            memory: self.memory,
            is_export,
            left,
        })
    }
}

#[cfg(test)]
mod tests;
