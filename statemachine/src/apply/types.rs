//! Stores the schemas of the resource types that external worker processes implement. The state
//! machine uses only their names.

use std::sync::Arc;

use bytes::Bytes;

use crate::context::ApplyContext;
use crate::id::Text;
use crate::outcome::Outcome;
use crate::row::{RowKey, RowValue};

impl ApplyContext<'_> {
    pub(crate) fn declare_types(&mut self, types: Vec<(Text, Option<Bytes>)>) -> Outcome {
        for (name, schema) in types {
            // Copy on write, so that readers of the previous map are unaffected.
            let all = Arc::make_mut(&mut self.state.types);
            match schema {
                Some(schema) => {
                    all.insert(name.clone(), schema.clone());
                    self.put(RowKey::Type(name), RowValue::Type(schema));
                }
                None => {
                    all.remove(&name);
                    self.remove(RowKey::Type(name));
                }
            }
        }
        Outcome::Accepted
    }
}
