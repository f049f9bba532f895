//! Implements the planner's [`Frontend`] trait for HOT.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::eval::{evaluate, evaluate_output, evaluate_partial};
use anneal_definition::nested::{DeployedGroups, NestedView};
use anneal_definition::{
    CompileIndex, Compiled, CompiledPatch, EvaluateError, Evaluated, EvaluatedOutput, Evaluator,
    Frontend, Incremental, Input, Limits, Locator, Lookup, ParameterValues, PartlyEvaluated,
    PatchInput, PatchedTemplate, Problems, RenderError, SourceText, StoredText,
};
use serde_json::Value as Json;

use crate::compile::blocks::compile_incremental;
use crate::compile::nested::{
    NestedLookup, carry_scaling_state, is_composite_type, longest_pause_ms, with_rejection,
};
use crate::compile::provider::carry_provider_secrets;
use crate::compile::{compile_update, inspect_nested};
use crate::introspect::declared_parameters;
use crate::locate::SourceLocator;
use crate::patch::{compile_patch, merge_patch, needs_full_compile};
use crate::render::render_template;

/// The front end for Heat Orchestration Templates (HOT), including the CloudFormation syntax that
/// Heat accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Hot;

impl Evaluator for Hot {
    fn evaluate(&self, body: &[u8], lookup: &dyn Lookup) -> Result<Evaluated, EvaluateError> {
        evaluate(body, lookup)
    }

    fn evaluate_partial(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<PartlyEvaluated, EvaluateError> {
        evaluate_partial(body, lookup)
    }

    fn evaluate_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError> {
        evaluate_output(body, lookup)
    }

    fn evaluate_inside(
        &self,
        body: &[u8],
        inside: &NestedView,
        values: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError> {
        evaluate_output(
            body,
            &NestedLookup {
                view: inside,
                values,
            },
        )
    }
}

impl Frontend for Hot {
    fn compile(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
    ) -> Result<Compiled, Problems> {
        compile_update(input, deployed)
    }

    fn compile_incremental(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
        earlier: Option<Arc<dyn CompileIndex>>,
        seed: u64,
    ) -> Result<Incremental, Problems> {
        compile_incremental(input, deployed, earlier, seed)
    }

    fn needs_whole(
        &self,
        patch: SourceText<'_>,
        environment: &str,
        parameters: &ParameterValues,
        limits: &Limits,
    ) -> bool {
        needs_full_compile(patch, environment, parameters, limits)
    }

    fn compile_patch(&self, input: &PatchInput<'_>) -> Result<CompiledPatch, Problems> {
        compile_patch(input)
    }

    fn patched(
        &self,
        stored: StoredText<'_>,
        patch: SourceText<'_>,
        parameters: &BTreeMap<String, Json>,
        limits: &Limits,
    ) -> Result<PatchedTemplate, Problems> {
        merge_patch(stored, patch, parameters, limits)
    }

    fn render(
        &self,
        head: &str,
        fragments: &mut dyn Iterator<Item = (Arc<str>, String)>,
    ) -> Result<String, RenderError> {
        render_template(head, fragments)
    }

    fn declared_parameters(&self, source: &str, limits: &Limits) -> Option<BTreeSet<String>> {
        match declared_parameters(source, limits).ok()? {
            Json::Object(declared) => Some(declared.into_iter().map(|(name, _)| name).collect()),
            _ => Some(BTreeSet::new()),
        }
    }

    fn locator(&self, source: &str, limits: &Limits) -> Box<dyn Locator> {
        Box::new(SourceLocator::of(source, limits))
    }

    fn keep_across_rollback(
        &self,
        values: &mut ParameterValues,
        present: &ParameterValues,
        texts: [&str; 2],
        has_resource: &dyn Fn(&str) -> bool,
    ) {
        carry_provider_secrets(values, present, texts);
        carry_scaling_state(values, present, has_resource);
    }

    fn nests(&self, type_name: &str) -> bool {
        is_composite_type(type_name)
    }

    fn inside(&self, input: &Input<'_>, resource: &str) -> Result<Option<NestedView>, Problems> {
        inspect_nested(input, resource)
    }

    fn longest_pause_ms(&self, values: &ParameterValues, before: &ParameterValues) -> u64 {
        longest_pause_ms(values, before)
    }

    fn refusing(&self, body: &[u8], why: &str) -> Option<Vec<u8>> {
        with_rejection(body, why)
    }
}
