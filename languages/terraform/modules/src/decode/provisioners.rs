//! Decodes `provisioner` and `connection` blocks.

use anneal_tf_syntax::{Block, Body, Content, Expr};

use super::Decoder;
use crate::module::{Connection, OnFailure, Provisioner, ProvisionerWhen};

const TYPES: [&str; 3] = ["local-exec", "remote-exec", "file"];

impl Decoder {
    /// Returns the shared connection and the provisioners of a `resource` or `removed` block.
    pub(super) fn provisioners(
        &mut self,
        content: &Content,
    ) -> (Option<Connection>, Vec<Provisioner>) {
        let connection = self.connection(content);
        let blocks = content.blocks_of("provisioner");
        let provisioners: Vec<_> = blocks.map(|block| self.provisioner(block)).collect();
        let is_destroy = |it: &Provisioner| it.when == ProvisionerWhen::Destroy;
        if let Some(connection) = &connection
            && provisioners.iter().any(is_destroy)
        {
            self.check_destroy_references(&connection.body);
        }
        (connection, provisioners)
    }

    fn connection(&mut self, content: &Content) -> Option<Connection> {
        self.single(content, "connection").map(|block| Connection {
            body: block.body.clone(),
            span: block.span.clone(),
        })
    }

    fn provisioner(&mut self, block: &Block) -> Provisioner {
        let label = &block.labels[0];
        if !TYPES.contains(&label.as_str()) {
            let detail = format!("The provisioners are {}.", TYPES.join(", "));
            self.error(
                &label.span,
                format!("unknown provisioner `{label}`"),
                detail,
            );
        }
        let blocks = [("connection", 0), ("lifecycle", 0), ("_", 0)];
        let (content, rest) =
            (block.body).decode_partial(&["when", "on_failure"], &blocks, &mut self.diagnostics);
        self.reject_reserved(block, &content, &["lifecycle"]);
        let times = [
            ("create", ProvisionerWhen::Create),
            ("destroy", ProvisionerWhen::Destroy),
        ];
        let reactions = [("fail", OnFailure::Fail), ("continue", OnFailure::Continue)];
        let provisioner = Provisioner {
            type_name: label.name.clone(),
            body: self.with_escaped(&content, rest),
            connection: self.connection(&content),
            when: (self.keyword(&content, "when", times)).unwrap_or(ProvisionerWhen::Create),
            on_failure: (self.keyword(&content, "on_failure", reactions))
                .unwrap_or(OnFailure::Fail),
            span: block.span.clone(),
        };
        if provisioner.when == ProvisionerWhen::Destroy {
            self.check_destroy_references(&provisioner.body);
            if let Some(connection) = &provisioner.connection {
                self.check_destroy_references(&connection.body);
            }
        }
        provisioner
    }

    fn check_destroy_references(&mut self, body: &Body) {
        for traversal in body.expressions().iter().flat_map(Expr::traversals) {
            match (traversal.root.as_str(), traversal.attr(0)) {
                ("self" | "path" | "terraform" | "tofu", _)
                | ("count", Some("index"))
                | ("each", Some("key")) => {}
                _ => self.error(
                    &traversal.span(),
                    format!("a destroy provisioner cannot refer to `{traversal}`"),
                    "Other objects may already be deleted when the provisioner runs. Store the \
                     value in an attribute of the resource, and read the attribute from `self`.",
                ),
            }
        }
    }
}
