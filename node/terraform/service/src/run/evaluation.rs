//! Evaluates a part of a configuration, for a request whose result cannot be applied.

use std::cell::{Cell, RefCell};

use anneal_planner::StoredStack;
use anneal_tf_modules::Config;
use anneal_tf_plan::{Options, PlannedChanges};
use anneal_tf_syntax::{Diagnostics, has_errors};

use super::incremental::Skipped;
use super::{Run, Started};
use crate::data_sources::{Recorder, Results};
use crate::document;
use crate::files::TrackingHost;
use crate::plan_user::LocalFiles;
use crate::problems::Failure;
use crate::record::Record;
use crate::remote_state::SourceStacks;
use crate::stored::Stored;

pub(super) struct Evaluated {
    pub(super) plan: PlannedChanges,
    pub(super) warnings: Diagnostics,
    /// The secrets that public values of the plan may quote. Found only with `only_imports`.
    pub(super) secrets: Vec<String>,
}

impl Run<'_> {
    pub(super) fn evaluate(
        &self,
        config: &Config,
        host: &TrackingHost,
        record: &Record,
        options: &Options,
    ) -> Result<Evaluated, Failure> {
        let no_stack = StoredStack::default();
        let stored = Stored::new(self.request.stack.unwrap_or(&no_stack));
        let skipped = Skipped::new(stored.stack)?;
        let Started { state, plugins, .. } = self.start(config, (&stored, &skipped), record)?;
        let apply_root = &self.directory.apply_root;
        let sources = SourceStacks::new(self.request, self.configuration, config, apply_root);
        let recorder = Recorder {
            plugins: &plugins,
            host,
            sources: &sources,
            has_plan_user: self.request.sandbox.has_plan_user(),
            local_files: LocalFiles::of(self.request, self.host_directory),
            has_failed_call: Cell::default(),
            copies: self.directory.copies(),
            edited_files: self.directory.edited_files(),
            home: (self.request.sandbox.run_credentials())
                .and_then(|run| run.home.to_str().zip(run.shown_home.to_str())),
            reviewed: &Results::new(),
            substitutes: None,
            results: RefCell::default(),
            needs_second_read: Cell::default(),
        };
        let context = self.context(config, &recorder, host);
        let (plan, warnings) = match anneal_tf_plan::plan(context, options, &state) {
            (Some(plan), warnings) if !has_errors(&warnings) => (plan, warnings),
            (_, mut errors) => {
                errors.extend(recorder.failure_note());
                return Err(errors.into());
            }
        };
        let mut secrets = Vec::new();
        if options.only_imports {
            secrets = document::quoted_secrets(&plan, context, &stored);
        }
        Ok(Evaluated {
            plan,
            warnings,
            secrets,
        })
    }
}
