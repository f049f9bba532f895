//! Translates CloudFormation function calls to their HOT equivalents.

use anneal_definition::budget::{self, KEYS_PER_STEP};

use super::Translator;
use crate::tree::{Entry, NodeKind, NodeRef};

/// The value that Heat returns for `AWS::Region`, which has no meaning in OpenStack.
const REGION: &str = "ap-southeast-1";

impl<'t> Translator<'t> {
    /// Translates a function call such as `{"Fn::Join": args}` to HOT. `call` is the map's entry,
    /// and the output replaces the whole map.
    ///
    /// Returns `false` and emits nothing if the function cannot be translated or its arguments are
    /// malformed.
    pub(super) fn call(&mut self, call: Entry<'t>) -> bool {
        let arguments = call.value;
        match call.name() {
            "Ref" => return self.reference(call),
            "Fn::Base64" => self.translate_value(arguments),
            "Fn::GetAtt" => self.emit_call(call, "get_attr", Self::translate_value),
            "Fn::Join" => self.emit_call(call, "list_join", Self::translate_value),
            "Fn::Split" => self.emit_call(call, "str_split", Self::translate_value),
            "Fn::Replace" => return self.replace(call),
            "Fn::ResourceFacade" => return self.facade(call),
            "Fn::FindInMap" => return self.find_in_map(call),
            "Fn::If" if arguments.kind() == NodeKind::List => {
                let mut is_first = true;
                self.emit_call(call, "if", |this, arguments| {
                    this.list(arguments, |this, branch| {
                        if std::mem::take(&mut is_first) {
                            this.condition(branch)
                        } else {
                            this.translate_value(branch)
                        }
                    });
                });
            }
            _ => return false,
        }
        true
    }

    /// Translates a condition name or a condition expression.
    pub(super) fn condition(&mut self, node: NodeRef<'t>) {
        let first = node.entries().into_iter().flatten().next();
        let Some(call) = first.filter(|_| node.len() == 1) else {
            return self.out.copy(node);
        };
        let arguments = call.value;
        let only = arguments.items().into_iter().flatten().next();
        match (call.name(), only) {
            ("Condition", _) => self.condition(arguments),
            ("Fn::Equals", _) => self.emit_call(call, "equals", |this, pair| {
                this.list_or_copy(pair, Self::comparison_operand)
            }),
            ("Fn::And", _) => self.emit_call(call, "and", |this, all| {
                this.list_or_copy(all, Self::condition)
            }),
            ("Fn::Or", _) => self.emit_call(call, "or", |this, all| {
                this.list_or_copy(all, Self::condition)
            }),
            ("Fn::Not", Some(only)) if arguments.len() == 1 => {
                self.emit_call(call, "not", |this, _| this.condition(only));
            }
            _ => self.translate_value(node),
        }
    }

    /// Translates an operand of `Fn::Equals`, which may be a value or a condition.
    fn comparison_operand(&mut self, node: NodeRef<'t>) {
        match node.kind() {
            NodeKind::Map => self.condition(node),
            _ => self.translate_value(node),
        }
    }

    fn list_or_copy(&mut self, node: NodeRef<'t>, item: impl FnMut(&mut Self, NodeRef<'t>)) {
        match node.kind() {
            NodeKind::List => self.list(node, item),
            _ => self.out.copy(node),
        }
    }

    /// Emits a call to the HOT function `name`, using `arguments` to translate the arguments.
    fn emit_call(
        &mut self,
        call: Entry<'t>,
        name: &str,
        arguments: impl FnOnce(&mut Self, NodeRef<'t>),
    ) {
        let position = call.key.position();
        let open = self.out.open(NodeKind::Map, position);
        self.out.push_string(name, position);
        arguments(self, call.value);
        self.out.close(open, 1);
    }

    /// Translates `Ref` to `get_resource` if a resource with that name exists, and to `get_param`
    /// otherwise.
    fn reference(&mut self, call: Entry<'t>) -> bool {
        let Some(name) = call.value.text() else {
            return false;
        };
        let position = call.value.position();
        if self.resources.contains(name) {
            self.emit_call(call, "get_resource", Self::translate_value);
            return true;
        }
        let parameter = match name {
            "AWS::StackName" => "OS::stack_name",
            "AWS::StackId" => "OS::stack_id",
            "AWS::Region" => {
                self.out.push_string(REGION, position);
                return true;
            }
            _ => name,
        };
        self.emit_call(call, "get_param", |this, _| {
            this.out.push_string(parameter, position);
        });
        true
    }

    /// Translates `Fn::Replace: [params, template]` to `str_replace`.
    fn replace(&mut self, call: Entry<'t>) -> bool {
        let args: Vec<NodeRef<'t>> = call.value.items().into_iter().flatten().collect();
        let [params, template] = args[..] else {
            return false;
        };
        self.emit_call(call, "str_replace", |this, arguments| {
            let open = this.out.open(NodeKind::Map, arguments.position());
            this.out.push_string("template", template.position());
            this.translate_value(template);
            this.out.push_string("params", params.position());
            this.translate_value(params);
            this.out.close(open, 2);
        });
        true
    }

    fn facade(&mut self, call: Entry<'t>) -> bool {
        let attribute = match call.value.text() {
            Some("Metadata") => "metadata",
            Some("DeletionPolicy") => "deletion_policy",
            Some("UpdatePolicy") => "update_policy",
            _ => return false,
        };
        let position = call.value.position();
        self.emit_call(call, "resource_facade", |this, _| {
            this.out.push_string(attribute, position);
        });
        true
    }

    /// Translates `Fn::FindInMap: [mapping, key, key]`.
    ///
    /// A lookup whose arguments are all literals is resolved immediately. Otherwise the named
    /// mapping is inlined, or the whole `Mappings` section if the name itself is computed.
    fn find_in_map(&mut self, call: Entry<'t>) -> bool {
        let args: Vec<NodeRef<'t>> = call.value.items().into_iter().flatten().collect();
        let ([name, outer, inner], Some(mappings)) = (&args[..], self.mappings) else {
            return false;
        };
        if budget::exhausted().is_some() {
            return false;
        }
        let (mapping, keys) = match name.text() {
            Some(name) => (mappings.get(name), &args[1..]),
            None => (Some(mappings), &args[..]),
        };
        let Some(mapping) = mapping else {
            return false;
        };
        let section = outer.text().and_then(|outer| mapping.get(outer));
        let found = inner.text().and_then(|inner| section?.get(inner));
        let found = found.filter(|_| keys.len() == 2);
        let scanned = mappings.len() + mapping.len() + section.map_or(0, NodeRef::len);
        let charged = budget::spend(scanned / KEYS_PER_STEP)
            .and_then(|()| budget::retain(found.unwrap_or(mapping).footprint()));
        if charged.is_err() {
            self.is_too_large = true;
            return false;
        }
        if let Some(found) = found {
            self.out.copy(found);
            return true;
        }
        self.is_too_large |= self.out.added_nodes() > self.max_added_nodes;
        if self.is_too_large {
            return false;
        }
        self.emit_call(call, "Fn::FindInMap", |this, arguments| {
            let open = this.out.open(NodeKind::List, arguments.position());
            this.out.copy(mapping);
            keys.iter().for_each(|key| this.translate_value(*key));
            this.out.close(open, keys.len() + 1);
        });
        true
    }
}
