//! Plans the edits of a state that need only the stored stack: the `state` commands, `taint`,
//! `untaint` and `init -migrate-state`. They load no file, need no variable, and call no provider.

mod addresses;
mod backend;
mod objects;
mod provider;
pub(crate) mod push;
mod recording;
pub(crate) mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::str::FromStr;

use anneal_plan_summary::{RecordedChange, id_of};
use anneal_planner::{
    BlockGraph, ConfigurationPlan, ConfigurationRequest, Purpose, StoredInstance, StoredStack,
    SubmitError,
};
use anneal_proto::v1::{self, state_edit::Kind};
use anneal_tf_modules::address::{InstanceAddress, ProviderAddress, ResourceMode, Target};
use anneal_tf_syntax::Diagnostic;
use prost::Message as _;

use self::addresses::Objects;
use self::steps::{Action, Step, Steps, unknown_deletion};
use crate::outputs::constant_outputs;
use crate::problems::{Failure, missing_key};
use crate::record::{self, Record};
use crate::stored::{Stored, is_tainted};
use crate::{planned_outputs, publishing};

/// The edit that a request asks for.
pub(crate) enum Edit {
    Import(InstanceAddress, String),
    /// A push that needs the configuration's `provider` blocks.
    PushWithConfiguration,
    Stored(StoredEdit),
}

pub(crate) enum StoredEdit {
    Move(Target, Target),
    Forget(Vec<Target>),
    /// Taints (`true`) or untaints an instance.
    Taint(InstanceAddress, bool),
    ChangeBackend,
    Push,
    /// The old provider is `None` if no stack can have that address.
    ReplaceProvider(Option<ProviderAddress>, ProviderAddress),
}

impl Edit {
    /// Returns `None` for an ordinary plan.
    pub(crate) fn of(
        request: &ConfigurationRequest<'_>,
        configuration: &v1::Configuration,
    ) -> Result<Option<Self>, Diagnostic> {
        let edits = &configuration.state_edits[..];
        let Some(first) = edits.first() else {
            return Ok(None);
        };
        if configuration.destroy
            || configuration.refresh_only
            || !(configuration.targets.is_empty() && configuration.excludes.is_empty())
            || !request.header.replace.is_empty()
            || (request.terraform_state.is_some() && !configuration.pushes_state())
        {
            return Err(Diagnostic::error(
                "an edit of the state cannot be combined with -destroy, -refresh-only, -target, \
                 -exclude, -replace or --import-state",
            ));
        }
        if edits.iter().all(|edit| edit.kind() == Kind::Forget) {
            let targets = edits.iter().map(|edit| parse(&edit.address));
            let edit = StoredEdit::Forget(targets.collect::<Result<_, _>>()?);
            return Ok(Some(Self::Stored(edit)));
        }
        let (address, argument) = (&first.address, &first.argument);
        let edit = match (first.kind(), edits.len()) {
            (Kind::Import, 1) if argument.is_empty() => {
                return Err(Diagnostic::error("the id of the object to import is empty"));
            }
            (Kind::Import, 1) => Self::Import(managed(address)?, argument.clone()),
            (Kind::Move, 1) => Self::Stored(StoredEdit::Move(parse(address)?, parse(argument)?)),
            (Kind::Taint, 1) => Self::Stored(StoredEdit::Taint(managed(address)?, true)),
            (Kind::Untaint, 1) => Self::Stored(StoredEdit::Taint(managed(address)?, false)),
            (Kind::ChangeBackend, 1) => Self::Stored(StoredEdit::ChangeBackend),
            (Kind::Push, 1) => Self::push(request, configuration)?,
            (Kind::ReplaceProvider, 1) => {
                let (from, to) = (
                    provider::parse_old(address),
                    provider::parse("to", argument),
                );
                Self::Stored(StoredEdit::ReplaceProvider(from?, to?))
            }
            _ => {
                let summary = "`state_edits` must hold one known edit, or only removals";
                return Err(Diagnostic::error(summary));
            }
        };
        Ok(Some(edit))
    }

    fn push(
        request: &ConfigurationRequest<'_>,
        configuration: &v1::Configuration,
    ) -> Result<Self, Diagnostic> {
        let no_stack = StoredStack::default();
        let stored = Stored::new(request.stack.unwrap_or(&no_stack));
        if !push::needs_configuration(request, &stored)? {
            return Ok(Self::Stored(StoredEdit::Push));
        }
        check_form(configuration)?;
        check_imports_are_finished(&stored)?;
        Ok(Self::PushWithConfiguration)
    }
}

fn parse<T: FromStr<Err: Display>>(address: &str) -> Result<T, Diagnostic> {
    let invalid = |error| Diagnostic::error(format!("Invalid address {address:?}: {error}"));
    address.parse().map_err(invalid)
}

fn managed(text: &str) -> Result<InstanceAddress, Diagnostic> {
    let address: InstanceAddress = parse(text)?;
    if address.resource.mode == ResourceMode::Managed {
        return Ok(address);
    }
    let detail = format!("{address} is not the address of a managed resource.");
    Err(Diagnostic::error("Invalid resource address").with_detail(detail))
}

fn check_form(configuration: &v1::Configuration) -> Result<(), Diagnostic> {
    if configuration.terraform_json {
        let summary = "a plan that only edits the state has no form in Terraform's JSON";
        return Err(Diagnostic::error(summary));
    }
    Ok(())
}

/// Plans `edit`. If no object matches an address to forget, taint or untaint, the result has a
/// warning, and cannot be applied.
pub(crate) fn plan(
    request: &ConfigurationRequest<'_>,
    configuration: &v1::Configuration,
    edit: &StoredEdit,
) -> Result<ConfigurationPlan, Failure> {
    let reviewed = Record::reviewed(request)?;
    let mut record = Record::begin(request, reviewed.as_ref(), false);
    record.plan.inputs = digest_inputs(request, configuration);
    if let Some(reviewed) = &reviewed {
        let checked = record.plan.check_inputs(&reviewed.plan);
        checked.map_err(SubmitError::from)?;
    }
    check_form(configuration)?;
    if configuration.requires_encryption && !request.seals.is_on() {
        return Err(missing_key().into());
    }
    let no_stack = StoredStack::default();
    let stored = Stored::new(request.stack.unwrap_or(&no_stack));
    let mut steps = steps(request, &stored, edit)?;
    let mut planned = std::mem::take(&mut steps.planned);
    let (mut summary, text);
    if matches!(edit, StoredEdit::ChangeBackend) {
        let change = backend::plan(request, configuration)?;
        (summary, text) = (change.summary, change.text);
        planned.parameters = Some(change.parameters);
        record.run.overwritten = change.overwritten;
    } else {
        publishing::check_edit(request)?;
        (summary, text) = (steps.summary(), steps.document(stored.stack));
    }
    let leaving = steps.list.iter().filter(|_| planned.taint.is_none());
    let leaving = BTreeSet::from_iter(leaving.filter_map(|step| Some(&*step.before.as_ref()?.0)));
    for (name, body) in constant_outputs(&stored, &leaving) {
        planned.outputs.entry(name).or_insert(Some(body));
    }
    for step in &steps.list {
        let change = RecordedChange {
            action: step.action.name().to_owned(),
            instance: step.before.as_ref().map(|(_, instance)| *instance),
            ..RecordedChange::default()
        };
        record.plan.changes.insert(step.name.clone(), change);
    }
    if let Some(reviewed) = &reviewed {
        record.check(reviewed)?;
    }
    let record = if summary.has_changes {
        check_imports_are_finished(&stored)?;
        record.encode()
    } else {
        Vec::new()
    };
    summary.plan_id = match request.purpose {
        Purpose::Preview if record.is_empty() => String::new(),
        Purpose::Preview => id_of(&record),
        Purpose::Apply { record } => id_of(record),
    };
    let resources = steps.resources();
    let retained = retained(&stored, &leaving);
    let outputs = request.header.returns_outputs.then(|| {
        let outputs = planned_outputs::after_edit(&stored, &planned.outputs, &retained);
        anneal_planner::outputs::document(request.stack.map(|stack| stack.id), Some(outputs))
    });
    let mut postponed = postponed(&stored);
    let deposed = steps.objects.iter().filter(|object| object.is_deposed);
    postponed.extend(deposed.map(|object| object.id));
    Ok(ConfigurationPlan {
        recorded: Some(steps::recorded(&summary, &resources)),
        compiled: None,
        retained,
        instances: steps.instances(),
        objects: steps.objects,
        postponed,
        gone: BTreeSet::new(),
        refreshed: Vec::new(),
        extra_documents: Vec::from_iter(outputs),
        blocks: BlockGraph::default(),
        modules: None,
        last_outputs: BTreeMap::new(),
        new_host: None,
        home: None,
        replaces_files: false,
        summary,
        resources,
        document: text.into(),
        record,
        edit: Some(planned),
        reusable: None,
        verified_ms: None,
        source: None,
        needs_later_plan: Some("the stack's state was edited"),
    })
}

fn steps(
    request: &ConfigurationRequest<'_>,
    stored: &Stored<'_>,
    edit: &StoredEdit,
) -> Result<Steps, Failure> {
    let objects = match edit {
        StoredEdit::Forget(_) => Objects::with_unread(stored),
        _ => Objects::new(stored),
    };
    let mut steps = Steps::default();
    let Steps { list, planned, .. } = &mut steps;
    match edit {
        StoredEdit::ChangeBackend => {}
        StoredEdit::Push => return push::steps(request, stored),
        StoredEdit::ReplaceProvider(from, to) => {
            return provider::steps(request, stored, from.as_ref(), to);
        }
        StoredEdit::Forget(targets) => {
            for (address, instance) in objects.selected(targets) {
                if instance.is_deletion_unknown {
                    return Err(unknown_deletion(address).into());
                }
                list.push(Step::forget(address, instance));
            }
        }
        StoredEdit::Move(from, to) => {
            for (old, new, instance) in objects.moves(from, to)? {
                check_kept(old, instance)?;
                (planned.moves).insert(instance.name.clone(), new.to_resource_name());
                let text = format!("{old} will move to {new}");
                list.push(Step::new(&new, Some(instance), Action::Move, text));
            }
        }
        StoredEdit::Taint(address, taints) => {
            if let Some(instance) = objects.get(address) {
                // The edit withdraws a failed replacement, which may never be able to succeed.
                if !instance.is_still_tainted || !stored.stack.declared.contains(&instance.name) {
                    check_kept(address, instance)?;
                }
                if !taints && !is_tainted(instance) {
                    let error = Diagnostic::error("Resource instance is not tainted");
                    let error = error.with_detail(format!("{address} has no taint to clear."));
                    return Err(error.into());
                }
                planned.taint = Some((instance.name.clone(), instance.id, *taints));
                let action = if *taints {
                    Action::Taint
                } else {
                    Action::Untaint
                };
                let text = format!("{address} will be {}ed", action.name());
                list.push(Step::new(address, Some(instance), action, text));
            }
        }
    }
    Ok(steps)
}

fn check_kept(address: &InstanceAddress, instance: &StoredInstance) -> Result<(), Diagnostic> {
    if !instance.awaits_deletion {
        return Ok(());
    }
    let summary = format!("an earlier apply has yet to delete or replace {address}");
    Err(Diagnostic::error(summary).with_detail(
        "Apply again, either to finish or, with the earlier configuration, to keep the object. To \
         stop managing the object, use `state rm`.",
    ))
}

/// Refuses an edit while an object of an earlier import is not in the state yet.
fn check_imports_are_finished(stored: &Stored<'_>) -> Result<(), Diagnostic> {
    let mut names = stored.stack.importing.keys();
    let Some(name) = names.find(|name| stored.unfinished_import(name).is_some()) else {
        return Ok(());
    };
    let error = Diagnostic::error(format!("the import of {name} is unfinished"));
    Err(error.with_detail(
        "Repeat the import, or cancel it with `anneal resource resolve STACK ADDRESS --absent`.",
    ))
}

/// Returns the resources that stay declared under their names. As with `-target`, a resource without
/// an object does not, because the engine would go on to create the object.
pub(crate) fn retained(stored: &Stored<'_>, leaving: &BTreeSet<&str>) -> BTreeSet<String> {
    let mut names = stored.stack.declared.clone();
    names.retain(|name| stored.current.contains_key(&**name) && !leaving.contains(&**name));
    names
}

/// Returns the instances that an earlier apply has yet to delete.
pub(crate) fn postponed(stored: &Stored<'_>) -> BTreeSet<u64> {
    let StoredStack {
        instances,
        declared,
        ..
    } = stored.stack;
    let is_obsolete =
        |instance: &&StoredInstance| instance.is_deposed || !declared.contains(&instance.name);
    let obsolete = instances.iter().filter(is_obsolete);
    obsolete.map(|instance| instance.id).collect()
}

fn digest_inputs(request: &ConfigurationRequest<'_>, configuration: &v1::Configuration) -> Vec<u8> {
    let header = request.header;
    let relevant = v1::SubmitHeader {
        name: header.name.clone(),
        options: header.options,
        tags: header.tags.clone(),
        configuration: Some(v1::Configuration {
            state_edits: configuration.state_edits.clone(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut hasher = blake3::Hasher::new();
    record::add(&mut hasher, &relevant.encode_to_vec());
    record::add(&mut hasher, request.cluster_id.as_bytes());
    if let Some(state) = request.terraform_state {
        record::add(&mut hasher, state);
    }
    hasher.finalize().as_bytes().to_vec()
}
