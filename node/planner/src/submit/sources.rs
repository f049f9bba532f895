//! Supplies a compilation with the outputs of other stacks, and records the outputs that it used.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use anneal_definition::{
    ParameterValues,
    source_stack::{BACKEND, SourceStack, is_record},
};
use anneal_proto::v1;

use super::error::SubmitError;

/// Selects the stack whose outputs are read.
#[derive(Clone, Copy, Debug)]
pub enum SourceSelector<'a> {
    /// A name in the reader's namespace, `NAMESPACE/NAME`, or an id.
    Reference(&'a str),
    /// The identity of the Terraform state that the stack replaces.
    Backend(&'a str),
}

/// Reads the outputs of stacks with the permissions of a submission's caller.
pub trait OutputReader: Send + Sync {
    /// Returns `None` if no stack matches, or if the header's `grants` do not allow viewing that
    /// stack. Blocks.
    ///
    /// # Errors
    /// Returns a message if several stacks match, or if the stack cannot be read.
    fn read(
        &self,
        header: &v1::SubmitHeader,
        selector: SourceSelector<'_>,
    ) -> Result<Option<SourceStack>, String>;
}

/// The origin of the other stacks' outputs during the compilation of a template.
#[derive(Default)]
pub(super) enum Sources<'a> {
    /// The compilation has a caller, so the current outputs are read.
    Current {
        reader: &'a dyn OutputReader,
        header: &'a v1::SubmitHeader,
        /// Each source is read only once, so that all definitions see the same values.
        read: RefCell<BTreeMap<String, Rc<SourceStack>>>,
    },
    /// The cluster recompiles a stored stack, and reuses the values that its last caller read.
    #[default]
    Recorded,
    /// A template is validated without a cluster.
    Unchecked,
}

impl<'a> Sources<'a> {
    pub(super) fn new(
        reader: Option<&'a dyn OutputReader>,
        header: &'a v1::SubmitHeader,
        is_validation: bool,
    ) -> Self {
        match reader {
            Some(reader) if !header.grants.is_empty() => Self::Current {
                reader,
                header,
                read: RefCell::default(),
            },
            None if is_validation => Self::Unchecked,
            _ => Self::Recorded,
        }
    }

    /// Implements `Catalog::source_stack`. `before` holds the previous revision's parameters.
    pub(super) fn get(
        &self,
        reference: &str,
        before: Option<&ParameterValues>,
    ) -> Result<Option<Rc<SourceStack>>, String> {
        let (reader, header, read) = match self {
            Self::Unchecked => return Ok(None),
            Self::Recorded => return recorded(reference, before).map(Some),
            Self::Current {
                reader,
                header,
                read,
            } => (reader, header, read),
        };
        if let Some(source) = read.borrow().get(reference) {
            return Ok(Some(Rc::clone(source)));
        }
        let source = reader.read(header, SourceSelector::Reference(reference))?;
        let source = Rc::new(source.ok_or_else(|| {
            format!(
                "stack {reference} does not exist, or you lack the viewer role in its namespace; \
                 run `anneal stack list` to list the stacks"
            )
        })?);
        (read.borrow_mut()).insert(reference.to_owned(), Rc::clone(&source));
        Ok(Some(source))
    }

    /// Adds the records of the sources to the compiled parameter `values`.
    ///
    /// # Errors
    /// Returns an error if the template declares a parameter with a reserved name. A forged record
    /// would reveal whether a guess equals the output of any stack.
    pub(super) fn store(
        &self,
        values: &mut ParameterValues,
        before: &ParameterValues,
    ) -> Result<(), SubmitError> {
        if let Some(name) = values.keys().find(|it| is_record(it) || *it == BACKEND) {
            let message = format!("the parameter name {name} is reserved: choose another name");
            return Err(SubmitError::Argument(message));
        }
        if let Self::Current { read, .. } = self {
            for (reference, source) in read.borrow().iter() {
                source.store(reference, values);
            }
        } else {
            let records = before.iter().filter(|(name, _)| is_record(name));
            values.extend(records.map(|(name, value)| (name.clone(), value.clone())));
        }
        Ok(())
    }
}

fn recorded(reference: &str, before: Option<&ParameterValues>) -> Result<Rc<SourceStack>, String> {
    let source = before.and_then(|values| SourceStack::load(reference, values));
    source.map(Rc::new).ok_or_else(|| {
        format!(
            "the last update did not read stack {reference}, and an automatic change cannot read \
             other stacks; refer to {reference} in the root template, and pass its outputs as \
             parameters"
        )
    })
}
