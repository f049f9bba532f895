//! Speeds up the plan of a Terraform configuration by skipping the blocks and module instances that
//! are known to be unchanged.
//!
//! The first attempt skips every part that may be unchanged. If the
//! `ConfigurationPlanner` turns out to need some of them, it returns their names, and the next
//! attempt includes them. Any error is logged, and causes a fallback to a full plan.

use std::collections::BTreeSet;

use crate::submission::{ReceivedSubmission, StackReader as _, SubmitError, read_head};
use anneal_proto::{stored::v1::Head, v1};
use anneal_statemachine::{
    command::{Consent, Difference, PlannedStep},
    digest::Digest,
};
use serde_json::Value as Json;

use super::omitted::find_parts;
use super::{
    Attempt, Incremental, IncrementalPlans, OmittedParts, Purpose, Retry, StoredStack,
    prepare::{ConfigurationSources, Job, PreparedConfiguration},
    unkeyed,
};

/// Maximum number of attempts at an incremental plan. The first attempt finds the parts whose
/// inputs have changed, and each further attempt those that use a changed output of the previous
/// ones. Ordering deletions can take a few more.
const MAX_ATTEMPTS: usize = 10;

/// Minimum number of instances that an incremental plan must skip to be worthwhile. Incremental
/// planning can take several attempts, and each attempt configures the providers again.
const MIN_OMITTED_INSTANCES: usize = 500;

impl ConfigurationSources<'_> {
    /// Plans a configuration. This call blocks the current thread.
    pub(crate) fn prepare(
        &self,
        received: &ReceivedSubmission,
        purpose: Purpose<'_>,
    ) -> Result<PreparedConfiguration, SubmitError> {
        let job = self.begin(received, purpose)?;
        let Some(incremental) = self.recording(&job) else {
            return self.plan_fully(&job, None).map(|(prepared, _)| prepared);
        };
        // A clean working directory keeps the files of all resources, so the plan must read them all.
        let cleans = (received.header.configuration.iter()).any(|it| it.cleans_workdir())
            && (job.base.as_ref())
                .is_some_and(|it| self.replica.read(|state| state.home(it.id).is_some()));
        let planned = (!cleans).then(|| self.plan_incrementally(&job, incremental));
        let (prepared, stack) = match planned.flatten() {
            Some(planned) if self.incremental == IncrementalPlans::Verify => {
                self.verify(&job, incremental, &planned.0)?;
                planned
            }
            Some(planned) => planned,
            None => self.plan_fully(&job, Some(incremental))?,
        };
        let read = stack.instances.len();
        let omitted = stack.omitted.as_ref().map_or(0, OmittedParts::instances);
        tracing::debug!(stack = %received.header.name, read, omitted, "planned a configuration");
        Ok(prepared)
    }

    /// Returns `None` unless the job covers the whole stack, and so may store module records. An
    /// apply that stores no records also drops the earlier records.
    fn recording(&self, job: &Job<'_>) -> Option<Incremental<'static>> {
        let settings = job.received.header.configuration.as_ref()?;
        let minimum = match self.incremental {
            IncrementalPlans::On => MIN_OMITTED_INSTANCES,
            IncrementalPlans::Verify => 1,
            IncrementalPlans::Off => return None,
        };
        let is_complete = !(settings.destroy || settings.refresh_only || settings.is_partial())
            && settings.state_edits.is_empty()
            // The digest of a module's inputs cannot tell what an unknown output will be.
            && job.received.header.planned_sources.is_empty()
            && job.received.exported.terraform_state.is_none();
        is_complete.then_some(Incremental {
            minimum,
            progress: None,
        })
    }

    /// Returns the parts that the first attempt skips, and the number of instances that an
    /// attempt must skip to be worthwhile. Returns `None` if the job needs a full plan.
    fn candidates(&self, job: &Job<'_>) -> Option<(OmittedParts, usize)> {
        let (header, current) = (&job.received.header, job.base.as_ref()?);
        let settings = header.configuration.as_ref()?;
        let size = (self.replica).read(|it| Some(it.stack(current.id)?.counts.total() as usize))?;
        let minimum = match self.incremental {
            IncrementalPlans::Verify => 1,
            _ => MIN_OMITTED_INSTANCES.max(size / 2),
        };
        // Terraform's JSON plan also lists the unchanged instances.
        let show_json = i32::from(v1::plan_document::Kind::ShowJson);
        let is_json = settings.terraform_json
            || (settings.extra_documents.contains(&show_json) && !settings.allows_partial_json);
        let is_eligible = !(header.refresh || is_json || settings.generates_config)
            && header.replace.is_empty()
            && (job.observed_ms.is_some() || settings.skip_refresh)
            && size >= minimum
            && self.replica.is_converged(current.id);
        let omitted = is_eligible.then(|| find_parts(self.replica, current))?;
        Some((or_full_plan(job, "list the parts", omitted)??, minimum))
    }

    /// Plans the job while skipping unchanged parts. Returns `None` if a full plan is required.
    fn plan_incrementally(
        &self,
        job: &Job<'_>,
        incremental: Incremental<'_>,
    ) -> Option<(PreparedConfiguration, StoredStack)> {
        let (mut omitted, minimum) = self.candidates(job)?;
        let mut previous: Option<Retry> = None;
        let mut relevant = BTreeSet::new();
        for _ in 0..MAX_ATTEMPTS {
            if omitted.instances() < minimum {
                break;
            }
            let stack = self.read_stack(job, Some(&omitted));
            let stack = or_full_plan(job, "read the stack", stack)??;
            if include_dependencies(&stack, &relevant, &mut omitted) {
                continue;
            }
            let incremental = Incremental {
                minimum: incremental.minimum,
                progress: previous.as_ref().map(|retry| &*retry.progress),
            };
            let attempt = self.attempt(job, Some(&stack), Some(incremental));
            match or_full_plan(job, "plan", attempt)? {
                Attempt::Complete(prepared) => {
                    relevant.clone_from(&prepared.plan.blocks.relevant);
                    if !include_dependencies(&stack, &relevant, &mut omitted) {
                        return stack.is_converged.then_some((prepared, stack));
                    }
                }
                Attempt::Incomplete(retry) => {
                    for prefix in &retry.needed {
                        omitted.include(prefix);
                    }
                    previous = Some(retry);
                }
            }
        }
        None
    }

    fn plan_fully(
        &self,
        job: &Job<'_>,
        incremental: Option<Incremental<'_>>,
    ) -> Result<(PreparedConfiguration, StoredStack), SubmitError> {
        let stack = self.read_stack(job, None)?;
        let prepared = self.attempt(job, stack.as_ref(), incremental)?;
        Ok((prepared.complete()?, stack.unwrap_or_default()))
    }

    /// Fails if a full plan differs from the incremental plan `fast`.
    fn verify(
        &self,
        job: &Job<'_>,
        incremental: Incremental<'_>,
        fast: &PreparedConfiguration,
    ) -> Result<(), SubmitError> {
        let job = Job {
            repeats: Some(&fast.plan.record),
            ..job.clone()
        };
        let full = self.plan_fully(&job, Some(incremental));
        let (full, _) = full.map_err(|error| mismatch(&format!("results ({error})")))?;
        let summary = |it: &PreparedConfiguration| v1::PreviewSummary {
            plan_id: String::new(),
            is_json_partial: false,
            // The two plans may sample different objects.
            providers_without_objects: Vec::new(),
            ..it.plan.summary.clone()
        };
        let part = if fast.plan.document != full.plan.document
            || fast.plan.resources != full.plan.resources
        {
            "text"
        } else if summary(fast) != summary(&full) {
            "summary"
        } else if fast.plan.record != full.plan.record {
            "record"
        } else if fast.plan.modules != full.plan.modules {
            "module records"
        } else if head(&fast.difference)? != head(&full.difference)? {
            "outputs or settings"
        } else if normalized(&fast.difference) != normalized(&full.difference) {
            "definitions or actions"
        } else {
            return Ok(());
        };
        Err(mismatch(part))
    }
}

/// Stops skipping the parts on which the partially loaded `stack` depends, as far as the order of
/// deletions follows these dependencies. Returns whether there were any such parts.
fn include_dependencies(
    stack: &StoredStack,
    relevant: &BTreeSet<String>,
    omitted: &mut OmittedParts,
) -> bool {
    if relevant.is_empty() {
        return false;
    }
    let edges = omitted.dependencies(&stack.instances);
    let prefixes = BTreeSet::from_iter(edges.iter().filter_map(|(dependent, dependency)| {
        omitted.resource(dependency)?;
        let is_relevant = |name: &str| relevant.contains(&unkeyed(name));
        let part = omitted.part_of(dependency)?;
        (is_relevant(dependent) && is_relevant(dependency)).then(|| part.prefix.clone())
    }));
    for prefix in &prefixes {
        omitted.include(prefix);
    }
    !prefixes.is_empty()
}

/// Logs the failure of a `step` of an incremental plan, and returns `None` for it.
fn or_full_plan<T>(job: &Job<'_>, step: &str, result: Result<T, SubmitError>) -> Option<T> {
    let log = |error: &SubmitError| {
        let (stack, cause) = (&job.received.header.name, cause(error));
        tracing::info!(%stack, step, %cause, "incremental plan failed; planning in full");
    };
    result.inspect_err(log).ok()
}

/// Describes `error` without its message, which can quote a value of the configuration.
fn cause(error: &SubmitError) -> String {
    match error {
        SubmitError::Invalid(invalid) => {
            let mut problems = invalid.problems.iter();
            return match problems.find(|problem| problem.severity == "error" && problem.line > 0) {
                Some(problem) => format!("error at {}:{}", problem.source, problem.line),
                None => "error in the configuration or its state".to_owned(),
            };
        }
        SubmitError::PlanStale { .. } | SubmitError::PlanOutdated(_) => "stale plan",
        SubmitError::Unavailable(details) => details.reason,
        SubmitError::TooLarge(_) | SubmitError::NoMemory { .. } => "limit exceeded",
        SubmitError::Internal(_) => "internal error",
        _ => "rejected change",
    }
    .to_owned()
}

fn mismatch(part: &str) -> SubmitError {
    SubmitError::Internal(format!(
        "the incremental plan and the full plan have different {part}. If no object changed \
         during planning, this is a bug: report it, and set ANNEAL_INCREMENTAL_PLANS=off on the \
         members"
    ))
}

/// Returns the new head without the id of the uploaded files. Each plan of an apply stages the
/// files of a pinned stack under a random id.
fn head(difference: &Difference) -> Result<Option<Head>, SubmitError> {
    let Some(blob) = &difference.head else {
        return Ok(None);
    };
    let mut head = read_head(&blob.bytes)?;
    if let Ok(Json::Object(mut fields)) = serde_json::from_str(&head.template)
        && let Some(upload) = fields.get_mut("upload")
    {
        upload.take();
        head.template = Json::Object(fields).to_string();
    }
    Ok(Some(head))
}

/// Normalizes a `Difference` for comparison, and drops its [`head`]. Steps refer to each other by
/// index, and equivalent plans may number them differently. The steps are therefore moved into a
/// set of `(step, prerequisites)` pairs, in which each step is identified by its content. The
/// definitions are sorted, because their order also depends on the unchanged resources between them.
fn normalized(difference: &Difference) -> (Difference, BTreeSet<(String, BTreeSet<String>)>) {
    let mut difference = difference.clone();
    difference.head = None;
    // This copy of the plan masks even short secrets, which unrelated values contain by chance, and
    // only a full plan knows those of the skipped parts. The plan's text is compared instead.
    difference.record = None;
    difference.set.sort_by(|a, b| a.name.cmp(&b.name));
    let steps = match &mut difference.consent {
        Consent::Actions(actions) => std::mem::take(&mut actions.order),
        Consent::Permits(plan) => plan.configuration.as_mut().map_or_else(Vec::new, |steps| {
            // The bundle contains the upload's random id.
            if let Some(upload) = steps.home.as_mut().and_then(|home| home.upload.as_mut()) {
                *upload = Digest::default();
            }
            std::mem::take(&mut steps.order)
        }),
        _ => Vec::new(),
    };
    let label = |step: &PlannedStep| format!("{:?}", step.actions);
    let described = steps.iter().map(|step| {
        let awaited = step.after.iter().map(|at| label(&steps[*at as usize]));
        (label(step), awaited.collect())
    });
    (difference, described.collect())
}
