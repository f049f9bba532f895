//! The traits that a template language implements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::Value as Json;

use crate::definition::{Compiled, CompiledPatch, ParameterValues};
use crate::evaluation::{EvaluateError, Evaluated, EvaluatedOutput, Lookup, PartlyEvaluated};
use crate::input::{Input, PatchInput, PatchedTemplate, RenderError, SourceText, StoredText};
use crate::limits::Limits;
use crate::locate::Locator;
use crate::nested::{DeployedGroups, NestedView};
use crate::problem::Problems;

/// The run-time half of a language: computes the calls that remain in a compiled body.
///
/// The encoding of a body is language-neutral, but the functions that a body calls belong to the
/// language. Code that only executes or refreshes resources needs this trait and no compiler.
/// Implementations must be deterministic, because every member evaluates the same bodies.
pub trait Evaluator: Send + Sync {
    /// Evaluates the properties of a resource.
    ///
    /// # Errors
    /// Fails if a referenced value is not known yet, if a function rejects its arguments, or if
    /// `body` cannot be decoded.
    fn evaluate(&self, body: &[u8], lookup: &dyn Lookup) -> Result<Evaluated, EvaluateError>;

    /// Evaluates the properties of a resource as far as they are known, and lists the unknown ones.
    ///
    /// # Errors
    /// Fails if a function rejects its arguments, or if `body` cannot be decoded.
    fn evaluate_partial(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<PartlyEvaluated, EvaluateError>;

    /// Evaluates an output, or the metadata of a resource, as far as the value is known.
    ///
    /// # Errors
    /// See [`Self::evaluate_partial`].
    fn evaluate_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError>;

    /// Evaluates a parameter or output of a nested template. Such a body may refer to resources
    /// that exist only in `inside`; `values` supplies the resources of the stack.
    ///
    /// # Errors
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

/// A template language, as the planner sees it.
///
/// Implementations perform no I/O and must be deterministic: a definition is identified by the
/// digest of its body. The provided methods suit a language without nested templates or groups.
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

    /// Applies a patch and new parameter values to the stored source, and returns the whole source.
    /// The patch `{}` changes nothing: the planner passes that text to compile a stack again.
    ///
    /// # Errors
    /// Fails if the patch is invalid, or if the stored source cannot be read.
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
    /// Fails if a stored text cannot be read.
    fn render(
        &self,
        head: &str,
        fragments: &mut dyn Iterator<Item = (Arc<str>, String)>,
    ) -> Result<String, RenderError>;

    /// Returns the names of the parameters that `source` declares, or `None` if the source cannot
    /// be parsed.
    fn declared_parameters(&self, source: &str, limits: &Limits) -> Option<BTreeSet<String>>;

    /// Parses `source` again to find the positions of problems that providers report.
    fn locator(&self, source: &str, limits: &Limits) -> Box<dyn Locator>;

    /// Updates the parameter `values` of an earlier revision with the parts of the `present` values
    /// that a rollback must not undo, such as rotated provider credentials.
    ///
    /// `texts` are the head and the environment of the earlier revision, and `has_resource` reports
    /// whether that revision declares a resource.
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
    /// Fails if the stored source no longer compiles.
    fn inside(&self, _input: &Input<'_>, _resource: &str) -> Result<Option<NestedView>, Problems> {
        Ok(None)
    }

    /// Returns the longest total pause, in milliseconds, of any rolling update that starts with the
    /// change from `before` to `values`.
    fn longest_pause_ms(&self, _values: &ParameterValues, _before: &ParameterValues) -> u64 {
        0
    }

    /// Rewrites the body of an expanding resource, so that the resource fails with the message `why`
    /// while its expansion is out of date. Returns `None` for any other body.
    fn refusing(&self, _body: &[u8], _why: &str) -> Option<Vec<u8>> {
        None
    }
}
