//! Writes terms as the plain data and calls of a body.

use std::collections::{BTreeMap, BTreeSet};

use anneal_definition::value::{Callee, Value as Plain};
use anneal_definition::{Reference, body, budget};
use anneal_hcl_value::{Constraint, Value};

use crate::data::{integer, to_plain};
use crate::operation::Operation;
use crate::term::{Kind, Term};

/// The only function in a body. Its argument is a list of nodes.
pub(crate) const FUNCTION: Callee = Callee {
    name: "hcl",
    ordered_arguments: &[],
};

/// Encodes a term, and adds the attributes that the term uses to `references`.
pub(crate) fn encode(term: &Term, references: &mut BTreeSet<Reference>) -> Result<Plain, String> {
    term.outcome()?;
    if let Some(value) = term.known() {
        budget::spend(value.size())?;
        return Ok(to_plain(value));
    }
    let Some(parts) = term.parts() else {
        let mut table = Table {
            references,
            nodes: Vec::new(),
            by_identity: BTreeMap::new(),
            by_bytes: BTreeMap::new(),
        };
        table.add(term)?;
        return Ok(Plain::call(FUNCTION, Plain::List(table.nodes)));
    };
    let parts = parts.iter().map(|part| encode(part, references));
    let parts: Vec<Plain> = parts.collect::<Result<_, _>>()?;
    let plain = match term.estimate().as_entries() {
        Some(entries) => Plain::Map(
            entries
                .keys()
                .map(|key| key.to_string())
                .zip(parts)
                .collect(),
        ),
        None => Plain::List(parts),
    };
    Ok(plain.marked(term.estimate().marks().sensitive))
}

/// The nodes of a call, with operands before their users.
struct Table<'a> {
    references: &'a mut BTreeSet<Reference>,
    nodes: Vec<Plain>,
    /// Avoids visiting a shared term twice. Each term is kept, so that its identity is not reused.
    by_identity: BTreeMap<usize, (usize, Term)>,
    /// Merges equal terms, so that the encoding does not depend on how the source shares them.
    by_bytes: BTreeMap<Vec<u8>, usize>,
}

impl Table<'_> {
    fn add(&mut self, term: &Term) -> Result<usize, String> {
        if let Some((position, _)) = self.by_identity.get(&term.identity()) {
            return Ok(*position);
        }
        let position = match term.kind() {
            Kind::Known => self.push(&Operation::Constant(term.estimate().clone()), &[]),
            Kind::Pending(operation, operands) => {
                let operands = operands.iter().map(|operand| self.add(operand));
                let operands: Vec<usize> = operands.collect::<Result<_, _>>()?;
                self.push(operation, &operands)
            }
            _ => self.add_parts(term),
        }?;
        self.by_identity
            .insert(term.identity(), (position, term.clone()));
        Ok(position)
    }

    fn add_parts(&mut self, term: &Term) -> Result<usize, String> {
        let value = term.estimate();
        let mut keys = value.entries().keys();
        let mut operands = Vec::new();
        for part in term.parts().unwrap_or_default() {
            if let Some(key) = keys.next() {
                let key = Value::string(&**key).with_marks(value.marks());
                operands.push(self.push(&Operation::Constant(key), &[])?);
            }
            operands.push(self.add(&part)?);
        }
        let mut position = match value.ty().is_mapping() {
            true => self.push(&Operation::Object, &operands),
            false => self.push(&Operation::Tuple, &operands),
        }?;
        if value.ty().is_collection() {
            let constraint = Constraint::from(value.ty().clone());
            position = self.push(&Operation::Convert(constraint), &[position])?;
        }
        if value.marks().sensitive {
            position = self.push(&Operation::call("sensitive"), &[position])?;
        }
        Ok(position)
    }

    fn push(&mut self, operation: &Operation, operands: &[usize]) -> Result<usize, String> {
        if let Operation::Attribute(attribute) = operation {
            self.references.insert(Reference {
                resource: attribute.resource.to_string(),
                attribute: Some(attribute.attribute.to_string()),
            });
        }
        let operands = operands.iter().copied().map(integer);
        let node = Plain::List(operation.encode().into_iter().chain(operands).collect());
        let bytes = body::encode_output(&node);
        budget::spend(1 + bytes.len() / budget::BYTES_PER_STEP)?;
        Ok(*self.by_bytes.entry(bytes).or_insert_with(|| {
            self.nodes.push(node);
            self.nodes.len() - 1
        }))
    }
}
