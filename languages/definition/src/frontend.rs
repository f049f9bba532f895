//! The traits that a template language implements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use crate::definition::{Compiled, CompiledPatch, ParameterValues};
use crate::evaluation::{EvaluateError, Evaluated, EvaluatedOutput, Lookup, PartlyEvaluated};
use crate::excerpt::SourceLayout;
use crate::incremental::{CompileIndex, Incremental};
use crate::input::{Input, PatchInput, PatchedTemplate, RenderError, SourceText, StoredText};
use crate::limits::Limits;
use crate::locate::Locator;
use crate::nested::{DeployedGroups, NestedView};
use crate::problem::Problems;

/// The run-time part of a template language, which evaluates the function calls left in a compiled
/// body.
///
/// The body encoding is language-neutral, but each language defines its own functions. Code that
/// only applies or refreshes resources needs just this trait, not the compiler. Implementations
/// must be deterministic, because every cluster member evaluates the same bodies.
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

    /// Returns the type of an output as in a Terraform state file, or `None` if the language has no
    /// such types or the output has no value.
    fn output_type(&self, _body: &[u8], _lookup: &dyn Lookup) -> Option<Json> {
        None
    }

    /// Evaluates a parameter or output of a nested template. `body` may reference nested templates
    /// and groups whose definitions are available only in the inspection result `inside`. `values`
    /// supplies the ids and attributes of the stack's deployed resources.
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
    /// Compiles a whole source. `deployed` describes the existing group members of the stack that
    /// is being updated.
    ///
    /// # Errors
    /// Returns all problems in the source, up to [`Limits::problems`].
    fn compile(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
    ) -> Result<Compiled, Problems>;

    /// Like [`Self::compile`], but may leave out resources that are the same as in the compilation
    /// that returned `earlier`. Both compilations must use the same built-in types and limits.
    ///
    /// # Errors
    /// Returns the same problems as [`Self::compile`].
    fn compile_incremental(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
        _earlier: Option<Arc<dyn CompileIndex>>,
    ) -> Result<Incremental, Problems> {
        self.compile(input, deployed).map(Incremental::from)
    }

    /// Splits `source` into resources, so that the planner can compile an
    /// [excerpt](crate::excerpt). Returns `None` if the source must be compiled as a whole.
    fn layout<'t>(&self, _source: &'t str, _limits: &Limits) -> Option<SourceLayout<'t>> {
        None
    }

    /// Returns whether `patch` can affect resources that it does not name. If so, the planner calls
    /// [`Self::patched`] and [`Self::compile`] instead of [`Self::compile_patch`].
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

    /// Applies a patch and new parameter values to the stored source, and returns the complete
    /// patched source. The planner passes the empty patch `{}` to recompile a stack without
    /// changing it.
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

    /// Reassembles a source from the stored head and the name and text of each fragment. Compiling
    /// the result yields the same definitions again.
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

    /// Prepares the parameter `values` of an earlier revision for a rollback, by copying from
    /// `present` the state that must not be rolled back, such as rotated provider credentials.
    ///
    /// `texts` holds the head and the environment of the earlier revision, and `has_resource`
    /// reports whether that revision declares a resource.
    fn keep_across_rollback(
        &self,
        values: &mut ParameterValues,
        present: &ParameterValues,
        texts: [&str; 2],
        has_resource: &dyn Fn(&str) -> bool,
    );

    /// Returns whether resources of this type expand to other resources.
    fn nests(&self, _type_name: &str) -> bool {
        false
    }

    /// Compiles `input` again and returns the nested template or group that `resource` expands to,
    /// or `None` if the resource does not expand.
    ///
    /// # Errors
    ///
    /// Returns an error if the stored source no longer compiles.
    fn inside(&self, _input: &Input<'_>, _resource: &str) -> Result<Option<NestedView>, Problems> {
        Ok(None)
    }

    /// Returns the total pause time, in milliseconds, of the longest rolling update that is
    /// triggered by changing the parameters from `before` to `values`.
    fn longest_pause_ms(&self, _values: &ParameterValues, _before: &ParameterValues) -> u64 {
        0
    }

    /// Adds the error message `why` to the body of a nested template or group that could not be
    /// expanded with its latest property values. The resource fails with that message until its
    /// contents are up to date. Returns `None` for other kinds of resource.
    fn refusing(&self, _body: &[u8], _why: &str) -> Option<Vec<u8>> {
        None
    }
}
