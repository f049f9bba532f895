//! Finds `prevent_destroy` in a directory, for a deletion that does not plan the directory's files.

use std::collections::BTreeSet;
use std::slice;

use anneal_hcl_config::Module;
use anneal_hcl_config::address::{ConfigResource, InstanceAddress, ModulePath};
use anneal_hcl_host::files::{LocalHost, Phase};
use anneal_hcl_syntax::Diagnostics;
use anneal_proto::v1::Stack;

use super::{Invocation, ROOT, enter, evaluate};
use crate::identity::Choice;

/// The blocks whose `prevent_destroy` is the constant `true`.
#[derive(Debug, Default)]
pub struct ProtectedBlocks(BTreeSet<ConfigResource>);

impl ProtectedBlocks {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a protected block declares the resource that a stack stores as `name`.
    pub fn contains(&self, name: &str) -> bool {
        InstanceAddress::from_resource_name(name)
            .is_some_and(|address| self.0.contains(&address.config_resource()))
    }

    fn add(&mut self, path: &ModulePath, module: &Module) {
        for (address, block) in &module.resources {
            let lifecycle = &block.lifecycle;
            if !lifecycle.skip_destroy && lifecycle.constant_prevent_destroy() == Some(true) {
                self.0.insert(ConfigResource {
                    module: path.clone(),
                    resource: address.clone(),
                });
            }
        }
    }
}

/// Returns the protected blocks, or `None` unless `stack` belongs to the directory. Reads only the
/// root module of a configuration that has errors, whose stack must remain deletable by name.
///
/// Blocks, and changes the working directory of the process to the root module.
pub fn protected_blocks(
    invocation: &Invocation,
    is_local: bool,
    stack: &Stack,
) -> Option<ProtectedBlocks> {
    evaluate(invocation, || {
        let mut session = enter(invocation).ok()?;
        session.checks_required_version = false;
        let (identity, choice) = (
            session.identify(is_local).ok()?,
            Choice::Named(stack.name.clone()),
        );
        identity.select(slice::from_ref(stack), &choice).ok()?;
        let (mut blocks, host) = (
            ProtectedBlocks::default(),
            LocalHost::new(ROOT, Phase::Plan),
        );
        blocks.add(&ModulePath::root(), &*session.root_module().ok()?);
        if let Ok((loaded, ..)) = session.load(&host, false, &mut Diagnostics::new()) {
            for node in loaded.config.modules() {
                blocks.add(&node.path, &node.module);
            }
        }
        Some(blocks)
    })
}
