//! The traits that a template language implements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use crate::Limits;
use crate::definition::{Compiled, CompiledPatch, ParameterValues};
use crate::evaluation::{EvaluateError, Evaluated, EvaluatedOutput, Lookup, PartlyEvaluated};
use crate::incremental::{CompileIndex, Incremental};
use crate::input::{Input, PatchInput, PatchedTemplate, RenderError, SourceText, StoredText};
use crate::locate::Locator;
use crate::nested::{DeployedGroups, NestedView};
use crate::problem::Problems;

/// Evaluates the template functions that the compiler could not, such as `get_attr` on a resource
/// that did not exist yet.
///
/// All template languages compile to the same encoding, but each has its own functions and
/// therefore its own evaluator. Applying and refreshing resources needs only this trait, not the
/// compiler.
///
/// Implementations must be deterministic, because every cluster member evaluates the same
/// definitions.
pub trait Evaluator: Send + Sync {
    /// Evaluates the properties of a resource.
    ///
    /// # Errors
    ///
    /// Returns an error if a referenced value is not known yet, if a function rejects its
    /// arguments, or if `body` cannot be decoded.
    fn evaluate(&self, body: &[u8], lookup: &dyn Lookup) -> Result<Evaluated, EvaluateError>;

    /// Evaluates the properties of a resource, and lists the values that are still unknown instead
    /// of failing on them.
    ///
    /// # Errors
    ///
    /// Returns an error if a function rejects its arguments, or if `body` cannot be decoded.
    fn evaluate_partial(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<PartlyEvaluated, EvaluateError>;

    /// Evaluates an output or a resource's metadata. Parts of the value may remain unknown.
    ///
    /// # Errors
    ///
    /// See [`Self::evaluate_partial`].
    fn evaluate_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError>;

    /// Like [`Self::evaluate_output`], but also returns the type of the value as in a Terraform
    /// state file, or `None` if the language has no such types.
    ///
    /// # Errors
    ///
    /// See [`Self::evaluate_partial`].
    fn evaluate_typed_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<(EvaluatedOutput, Option<Json>), EvaluateError> {
        Ok((self.evaluate_output(body, lookup)?, None))
    }

    /// Evaluates `body`, a compiled parameter or output of a nested template.
    ///
    /// References to deployed resources are resolved through `values`. References to other nested
    /// templates and groups are resolved through `inside`, which holds their definitions.
    ///
    /// # Errors
    ///
    /// See [`Self::evaluate_partial`].
    fn evaluate_inside(
        &self,
        body: &[u8],
        _inside: &NestedView,
        values: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError> {
        self.evaluate_output(body, values)
    }
}

/// The interface through which the planner compiles a template language.
///
/// Implementations must perform no I/O and must be deterministic, because a definition is
/// identified by the digest of its body. The default methods suit a language without nested
/// templates or groups.
pub trait Frontend: Evaluator {
    /// Compiles a complete template. For a stack update, `deployed` provides the current contents
    /// of the stack's resource groups.
    ///
    /// # Errors
    ///
    /// Returns all problems in the source, up to [`Limits::problems`].
    fn compile(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
    ) -> Result<Compiled, Problems>;

    /// Like [`Self::compile`], but may leave out resources that are the same as in the compilation
    /// that returned `earlier`. Both compilations must use the same built-in types and limits.
    ///
    /// `seed` must be random and secret, so that the author of a template cannot make its hashes
    /// collide. The seed does not affect the result.
    ///
    /// # Errors
    /// Returns the same problems as [`Self::compile`].
    fn compile_incremental(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
        _earlier: Option<Arc<dyn CompileIndex>>,
        _seed: u64,
    ) -> Result<Incremental, Problems> {
        self.compile(input, deployed).map(Incremental::from)
    }

    /// Returns whether `patch` requires recompiling the whole stack, because it may affect
    /// resources that it does not mention. If so, the planner calls [`Self::patched`] and
    /// [`Self::compile`] instead of [`Self::compile_patch`].
    fn needs_whole(
        &self,
        patch: SourceText<'_>,
        environment: &str,
        parameters: &ParameterValues,
        limits: &Limits,
    ) -> bool;

    /// Compiles a patch against a stored stack. The cost must depend on the resources that the
    /// patch affects, not on the size of the stack.
    ///
    /// # Errors
    /// Returns all problems in the patch, up to [`Limits::problems`].
    fn compile_patch(&self, input: &PatchInput<'_>) -> Result<CompiledPatch, Problems>;

    /// Returns the stack's complete template after applying `patch` and the new `parameters` to the
    /// stored version. The empty patch `{}` yields the template unchanged, which the planner uses
    /// to recompile a stack.
    ///
    /// # Errors
    ///
    /// Returns an error if the patch is invalid, or if the stored source cannot be read.
    fn patched(
        &self,
        stored: StoredText<'_>,
        patch: SourceText<'_>,
        parameters: &BTreeMap<String, Json>,
        limits: &Limits,
    ) -> Result<PatchedTemplate, Problems>;

    /// Rebuilds a template from the pieces in which it is stored. `head` is the template without
    /// its resources, and `fragments` yields each resource's name and source. The result compiles
    /// to the same definitions as the original.
    ///
    /// # Errors
    ///
    /// Returns an error if a stored text cannot be read.
    fn render(
        &self,
        head: &str,
        fragments: &mut dyn Iterator<Item = (Arc<str>, String)>,
    ) -> Result<String, RenderError>;

    /// Returns the names of the parameters that `source` declares, or `None` if the source cannot
    /// be parsed.
    fn declared_parameters(&self, source: &str, limits: &Limits) -> Option<BTreeSet<String>>;

    /// Reparses `source` and returns a locator, which maps problems reported by providers to source
    /// positions.
    fn locator(&self, source: &str, limits: &Limits) -> Box<dyn Locator>;

    /// Preserves the parameters that a rollback must not revert, such as rotated provider
    /// credentials. Copies them from the current parameters, `present`, into the restored
    /// parameters, `values`.
    ///
    /// `texts` is `[template, environment]` for the restored revision. That template omits the
    /// `resources` section, so `has_resource` reports whether a given resource is declared.
    fn keep_across_rollback(
        &self,
        values: &mut ParameterValues,
        present: &ParameterValues,
        texts: [&str; 2],
        has_resource: &dyn Fn(&str) -> bool,
    );

    /// Returns whether the type is a nested template or a group, which the compiler replaces with
    /// the resources inside it.
    fn nests(&self, _type_name: &str) -> bool {
        false
    }

    /// Returns the contents of the nested template or group named `resource`, such as its
    /// parameters and outputs. These are not stored, so `input` is compiled again. Returns `None`
    /// for an ordinary resource.
    ///
    /// # Errors
    ///
    /// Returns an error if the stored source no longer compiles.
    fn inside(&self, _input: &Input<'_>, _resource: &str) -> Result<Option<NestedView>, Problems> {
        Ok(None)
    }

    /// Computes how long rolling updates will pause between batches if the parameters change from
    /// `before` to `values`. Returns the largest total pause of any group, in milliseconds.
    fn longest_pause_ms(&self, _values: &ParameterValues, _before: &ParameterValues) -> u64 {
        0
    }

    /// Returns a copy of `body`, the encoded definition of a nested template or group, that makes
    /// the resource fail with the message `why`. Returns `None` if `body` defines an ordinary
    /// resource.
    ///
    /// Used when a property that is computed from other resources, such as `count`, has an invalid
    /// value. The failure lasts until the nested resources match the current property values.
    fn refusing(&self, _body: &[u8], _why: &str) -> Option<Vec<u8>> {
        None
    }
}
