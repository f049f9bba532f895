//! Evaluates each stored body (a compiled definition or output) with the evaluator of its source
//! language, HOT or Terraform.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anneal_definition::{
    CompileIndex, Compiled, CompiledPatch, EvaluateError, Evaluated, EvaluatedOutput, Evaluator,
    Frontend, Incremental, Input, Limits, Locator, Lookup, ParameterValues, PartlyEvaluated,
    PatchInput, PatchedTemplate, Problems, RenderError, SourceText, StoredText,
    nested::{DeployedGroups, NestedView},
};
use anneal_template::Hot;
use anneal_tf_compile::{HclEvaluator, is_hcl_body};
use serde_json::Value;

/// Compiles Heat templates (HOT), and evaluates compiled resources and outputs of both HOT and
/// Terraform. Terraform configurations are compiled by `anneal-tf-service` instead, because
/// compiling them requires a plan.
pub(super) struct Languages;

fn evaluator(body: &[u8]) -> &'static dyn Evaluator {
    if is_hcl_body(body) {
        &HclEvaluator
    } else {
        &Hot
    }
}

impl Evaluator for Languages {
    fn evaluate(&self, body: &[u8], lookup: &dyn Lookup) -> Result<Evaluated, EvaluateError> {
        evaluator(body).evaluate(body, lookup)
    }

    fn evaluate_partial(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<PartlyEvaluated, EvaluateError> {
        evaluator(body).evaluate_partial(body, lookup)
    }

    fn evaluate_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError> {
        evaluator(body).evaluate_output(body, lookup)
    }

    fn evaluate_typed_output(
        &self,
        body: &[u8],
        lookup: &dyn Lookup,
    ) -> Result<(EvaluatedOutput, Option<Value>), EvaluateError> {
        evaluator(body).evaluate_typed_output(body, lookup)
    }

    fn evaluate_inside(
        &self,
        body: &[u8],
        inside: &NestedView,
        values: &dyn Lookup,
    ) -> Result<EvaluatedOutput, EvaluateError> {
        evaluator(body).evaluate_inside(body, inside, values)
    }
}

impl Frontend for Languages {
    fn compile(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
    ) -> Result<Compiled, Problems> {
        Hot.compile(input, deployed)
    }

    fn compile_incremental(
        &self,
        input: &Input<'_>,
        deployed: Option<&dyn DeployedGroups>,
        earlier: Option<Arc<dyn CompileIndex>>,
        seed: u64,
    ) -> Result<Incremental, Problems> {
        Hot.compile_incremental(input, deployed, earlier, seed)
    }

    fn needs_whole(
        &self,
        patch: SourceText<'_>,
        environment: &str,
        parameters: &ParameterValues,
        limits: &Limits,
    ) -> bool {
        Hot.needs_whole(patch, environment, parameters, limits)
    }

    fn compile_patch(&self, input: &PatchInput<'_>) -> Result<CompiledPatch, Problems> {
        Hot.compile_patch(input)
    }

    fn patched(
        &self,
        stored: StoredText<'_>,
        patch: SourceText<'_>,
        parameters: &BTreeMap<String, Value>,
        limits: &Limits,
    ) -> Result<PatchedTemplate, Problems> {
        Hot.patched(stored, patch, parameters, limits)
    }

    fn render(
        &self,
        head: &str,
        fragments: &mut dyn Iterator<Item = (Arc<str>, String)>,
    ) -> Result<String, RenderError> {
        Hot.render(head, fragments)
    }

    fn declared_parameters(&self, source: &str, limits: &Limits) -> Option<BTreeSet<String>> {
        Hot.declared_parameters(source, limits)
    }

    fn locator(&self, source: &str, limits: &Limits) -> Box<dyn Locator> {
        Hot.locator(source, limits)
    }

    fn keep_across_rollback(
        &self,
        values: &mut ParameterValues,
        present: &ParameterValues,
        texts: [&str; 2],
        has_resource: &dyn Fn(&str) -> bool,
    ) {
        Hot.keep_across_rollback(values, present, texts, has_resource);
    }

    fn nests(&self, type_name: &str) -> bool {
        Hot.nests(type_name)
    }

    fn inside(&self, input: &Input<'_>, resource: &str) -> Result<Option<NestedView>, Problems> {
        Hot.inside(input, resource)
    }

    fn longest_pause_ms(&self, values: &ParameterValues, before: &ParameterValues) -> u64 {
        Hot.longest_pause_ms(values, before)
    }

    fn refusing(&self, body: &[u8], why: &str) -> Option<Vec<u8>> {
        Hot.refusing(body, why)
    }
}
