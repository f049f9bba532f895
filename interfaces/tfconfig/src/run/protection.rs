//! Finds `prevent_destroy` in a directory, for a deletion that does not plan the directory's files.

use std::collections::BTreeSet;
use std::path::Path;
use std::slice;

use anneal_hcl_config::address::{ConfigResource, InstanceAddress, ModulePath};
use anneal_hcl_config::{Module, decode_module};
use anneal_hcl_host::files::{LocalHost, Phase};
use anneal_hcl_host::sources::Reader;
use anneal_hcl_syntax::{Diagnostics, has_errors};
use anneal_proto::v1::Stack;

use super::session::Session;
use super::{Invocation, ROOT, enter, evaluate, report};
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

    /// Adds the blocks of all modules. After an error, has added at most those of the root module.
    fn read(&mut self, session: &Session<'_>) -> Result<(), Diagnostics> {
        let mut diagnostics = Diagnostics::new();
        let root = decode_module(Reader::new(Path::new(ROOT)).module(ROOT)?, &mut diagnostics);
        self.add(&ModulePath::root(), &root);
        if has_errors(&diagnostics) {
            return Err(diagnostics);
        }
        if !root.module_calls.is_empty() {
            let host = LocalHost::new(ROOT, Phase::Plan);
            let loaded = session.load(&host, false, &mut diagnostics);
            let (loaded, ..) = loaded.map_err(|_| diagnostics)?;
            for node in loaded.config.modules() {
                self.add(&node.path, &node.module);
            }
        }
        Ok(())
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

/// Returns the protected blocks, of which a directory that is unrelated to `stack` has none. Returns
/// `None` after printing errors that may hide a protected block of `stack`.
///
/// Blocks, and changes the working directory of the process to the root module.
pub fn protected_blocks(
    invocation: &Invocation,
    is_local: bool,
    stack: &Stack,
) -> Option<ProtectedBlocks> {
    let find = || -> Result<_, Diagnostics> {
        let mut session = enter(invocation)?;
        session.checks_required_version = false;
        // An error may hide the backend block, so a different identity proves nothing.
        let identity = session.identify(is_local).ok();
        let is_linked = session.identity.is_source_of(stack, is_local)
            || (identity.as_ref()).is_some_and(|identity| stack.tags.contains(&identity.tag()));
        // Outside a repository, any directory can select a stack by its name.
        let choice = Choice::Named(stack.name.clone());
        let is_selectable = identity
            .is_some_and(|identity| identity.select(slice::from_ref(stack), &choice).is_ok());
        let mut blocks = ProtectedBlocks::default();
        if is_linked {
            blocks.read(&session)?;
        } else if is_selectable {
            let _ = blocks.read(&session);
        }
        Ok(blocks)
    };
    evaluate(invocation, || {
        find().map_err(|errors| report::print(&errors)).ok()
    })
}
