//! CloudFormation's functions, each by what it is called today.

use anneal_definition::budget::{self, KEYS_PER_STEP};

use super::Translator;
use crate::tree::{Entry, NodeKind, NodeRef};

/// What Heat says for `AWS::Region`, which means nothing in OpenStack.
const REGION: &str = "ap-southeast-1";

impl<'t> Translator<'t> {
    /// Says a call in today's words, in the place of the map that it stands in. False: nothing was said, as it is no call or
    /// not of the form that the function takes.
    pub(super) fn call(&mut self, call: Entry<'t>) -> bool {
        let arguments = call.value;
        match call.name() {
            "Ref" => return self.reference(call),
            "Fn::Base64" => self.part(arguments),
            "Fn::GetAtt" => self.renamed(call, "get_attr", Self::part),
            "Fn::Join" => self.renamed(call, "list_join", Self::part),
            "Fn::Split" => self.renamed(call, "str_split", Self::part),
            "Fn::Replace" => return self.replace(call),
            "Fn::ResourceFacade" => return self.facade(call),
            "Fn::FindInMap" => return self.find_in_map(call),
            "Fn::If" if arguments.kind() == NodeKind::List => {
                let mut is_first = true;
                self.renamed(call, "if", |this, arguments| {
                    this.list(arguments, |this, branch| {
                        match std::mem::take(&mut is_first) {
                            true => this.condition(branch),
                            false => this.part(branch),
                        }
                    });
                });
            }
            _ => return false,
        }
        true
    }

    /// A condition, or what comes to one.
    pub(super) fn condition(&mut self, node: NodeRef<'t>) {
        let first = node.entries().into_iter().flatten().next();
        let Some(call) = first.filter(|_| node.len() == 1) else {
            return self.out.copy(node);
        };
        let arguments = call.value;
        let only = arguments.items().into_iter().flatten().next();
        match (call.name(), only) {
            ("Condition", _) => self.condition(arguments),
            ("Fn::Equals", _) => self.renamed(call, "equals", |this, pair| {
                this.list_or_copy(pair, Self::compared)
            }),
            ("Fn::And", _) => self.renamed(call, "and", |this, all| {
                this.list_or_copy(all, Self::condition)
            }),
            ("Fn::Or", _) => self.renamed(call, "or", |this, all| {
                this.list_or_copy(all, Self::condition)
            }),
            ("Fn::Not", Some(only)) if arguments.len() == 1 => {
                self.renamed(call, "not", |this, _| this.condition(only));
            }
            _ => self.part(node),
        }
    }

    /// One side of a comparison: a value, or a condition.
    fn compared(&mut self, node: NodeRef<'t>) {
        match node.kind() {
            NodeKind::Map => self.condition(node),
            _ => self.part(node),
        }
    }

    fn list_or_copy(&mut self, node: NodeRef<'t>, item: impl FnMut(&mut Self, NodeRef<'t>)) {
        match node.kind() {
            NodeKind::List => self.list(node, item),
            _ => self.out.copy(node),
        }
    }

    /// The call of a function that has another name now.
    fn renamed(
        &mut self,
        call: Entry<'t>,
        name: &str,
        arguments: impl FnOnce(&mut Self, NodeRef<'t>),
    ) {
        let position = call.key.position();
        let open = self.out.open(NodeKind::Map, position);
        self.out.word(name, position);
        arguments(self, call.value);
        self.out.close(open, 1);
    }

    /// A resource if there is one of the name, else a parameter.
    fn reference(&mut self, call: Entry<'t>) -> bool {
        let Some(name) = call.value.text() else {
            return false;
        };
        let position = call.value.position();
        if self.resources.contains(name) {
            self.renamed(call, "get_resource", Self::part);
            return true;
        }
        let parameter = match name {
            "AWS::StackName" => "OS::stack_name",
            "AWS::StackId" => "OS::stack_id",
            "AWS::Region" => {
                self.out.word(REGION, position);
                return true;
            }
            _ => name,
        };
        self.renamed(call, "get_param", |this, _| {
            this.out.word(parameter, position);
        });
        true
    }

    /// `[params, template]`
    fn replace(&mut self, call: Entry<'t>) -> bool {
        let given: Vec<NodeRef<'t>> = call.value.items().into_iter().flatten().collect();
        let [params, template] = given[..] else {
            return false;
        };
        self.renamed(call, "str_replace", |this, arguments| {
            let open = this.out.open(NodeKind::Map, arguments.position());
            this.out.word("template", template.position());
            this.part(template);
            this.out.word("params", params.position());
            this.part(params);
            this.out.close(open, 2);
        });
        true
    }

    fn facade(&mut self, call: Entry<'t>) -> bool {
        let what = match call.value.text() {
            Some("Metadata") => "metadata",
            Some("DeletionPolicy") => "deletion_policy",
            Some("UpdatePolicy") => "update_policy",
            _ => return false,
        };
        let position = call.value.position();
        self.renamed(call, "resource_facade", |this, _| {
            this.out.word(what, position);
        });
        true
    }

    /// `[mapping, key, key]`, where the mapping itself takes the place of its name, or all of them stand before a name that is
    /// computed. What is known is found at once.
    fn find_in_map(&mut self, call: Entry<'t>) -> bool {
        let given: Vec<NodeRef<'t>> = call.value.items().into_iter().flatten().collect();
        let ([name, outer, inner], Some(mappings)) = (&given[..], self.mappings) else {
            return false;
        };
        if budget::exhausted().is_some() {
            return false;
        }
        let (mapping, keys) = match name.text() {
            Some(name) => (mappings.get(name), &given[1..]),
            None => (Some(mappings), &given[..]),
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
        self.is_too_large |= self.out.added() > self.most_added;
        if self.is_too_large {
            return false;
        }
        self.renamed(call, "Fn::FindInMap", |this, arguments| {
            let open = this.out.open(NodeKind::List, arguments.position());
            this.out.copy(mapping);
            keys.iter().for_each(|key| this.part(*key));
            this.out.close(open, keys.len() + 1);
        });
        true
    }
}
