//! Supplies a compilation with the outputs of other stacks, and records the outputs that it used.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use anneal_definition::{
    ParameterValues,
    source_stack::{BACKEND, SourceStack, is_record},
};
pub use anneal_planner::{OutputReader, SourceSelector};
use anneal_proto::v1;

use crate::submission::error::SubmitError;

/// Where a compilation gets the values of other stacks' outputs from.
#[derive(Default)]
pub(super) enum Sources<'a> {
    /// A user submitted the template, so the current outputs of other stacks are read with that
    /// user's permissions.
    Current {
        reader: &'a dyn OutputReader,
        header: &'a v1::SubmitHeader,
        /// The stacks whose outputs have been read so far. Each stack is read only once, so that
        /// all resources see the same values.
        read: RefCell<BTreeMap<String, Rc<SourceStack>>>,
    },
    /// The cluster is recompiling a stored stack without a user's request, and reuses the output
    /// values that were recorded at the last submission.
    #[default]
    Recorded,
    /// The template is only being validated, without a cluster, so references to other stacks
    /// cannot be checked.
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

    /// Returns the outputs of the stack that `reference` names, for `Catalog::source_stack`. The
    /// `Recorded` variant reads the outputs saved in `before`, the previous revision's parameters.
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

    /// Stores the outputs that were read from other stacks as hidden parameters in `values`.
    ///
    /// # Errors
    ///
    /// Returns an error if the template declares a parameter with one of the reserved names. The
    /// stored values are later compared with the other stack's current outputs. A user who could
    /// set these parameters could guess any stack's output and learn whether the guess was right.
    ///
    /// Also fails if the template reads all outputs of a stack, and the user may not read some.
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
                if source.uses_all()
                    && let Ok(Some(omission)) = source.use_all()
                {
                    return Err(SubmitError::Argument(format!(
                        "the template reads all outputs of {reference}, but {omission}. Name each \
                         output that the template needs"
                    )));
                }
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
            "cannot read stack {reference}: an automatic change can use only the outputs that \
             the last update read. Read the outputs in the root template, and pass them to the \
             nested template as parameters"
        )
    })
}
