//! The provider logic shared by files and directories.
//!
//! An object is created exclusively at its path and identified by its ownership tag. Only an object
//! with the instance's tag is ever deleted.

use std::fs;
use std::io;
use std::marker::PhantomData;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use rustix::process::geteuid;

use super::accept::current_properties;
use super::accounts::Accounts;
use super::fs_util::{
    absolute, absolute_for, as_id, conflict, error_before_effect, error_with_unknown_outcome,
    expired_error, is_not_found, mount_point_error, parent, run_blocking, symlink_metadata,
    sync_parent,
};
use super::inspect::{OpenedObject, PathEntry, inspect_path};
use super::install::{clear_record, install_object, recorded_path};
use super::mount::is_mount_point;
use super::object::{FsObject, OWNER, Placement};
use super::occupant::occupant_at;
use super::read;
use super::tag::{OwnershipTags, TagOwner};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::{Failure, FailureEffect};
use anneal_provider_core::identity::{Occupant, OccupantRequest};
use anneal_provider_core::ignore::{AcceptRequest, Accepted};
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::provider::Provider;
use anneal_provider_core::read_values::{from_private, given, mode, text, to_private};
use anneal_provider_core::request::{
    Applied, ApplyRequest, ImportRequest, LookUpRequest, ObjectState, Observed, PlanRequest,
    PlanResponse, Prior, ReadRequest, Values,
};
use anneal_provider_core::sandbox::Sandbox;
use anneal_provider_core::schema::{
    Capabilities, Kind, OnChange, PropertySchema, Scope, TypeSchema, When,
};

/// The provider for files or directories, depending on `T`.
pub struct NamedProvider<T> {
    schemas: Vec<TypeSchema>,
    kind: PhantomData<fn() -> T>,
}

impl<T: FsObject> Default for NamedProvider<T> {
    fn default() -> Self {
        let mut schema = T::schema();
        let path = PropertySchema::new(
            "path",
            &[Kind::String],
            "The path on the engine's host. A relative path is resolved against the engine's \
             original working directory, even if the engine later restarts in another directory.",
        )
        .required()
        .on_change(OnChange::Replace);
        let mode = PropertySchema::new("mode", &[Kind::Mode], T::MODE_DESCRIPTION)
            .default(format!("{:04o}", T::DEFAULT_MODE));
        let common = [path, mode].into_iter().chain(Accounts::schema());
        schema.properties = common.chain(schema.properties).collect();
        schema.scope = Scope::HostBound;
        // `cancels_safely` stays false: calls finish almost immediately, so cancelling them has no
        // benefit.
        schema.capabilities = Capabilities {
            honours_keys: When::Always,
            named: true,
            ..Capabilities::plain()
        };
        Self {
            schemas: vec![schema],
            kind: PhantomData,
        }
    }
}

/// Parses the desired state for a plan, which has no call context. An unchanged `path` keeps its
/// previously resolved location, even if the engine's working directory has changed.
fn parse_for_plan<T: FsObject>(properties: &Values, previous: Option<&T>) -> Result<T, Failure> {
    parse_with_resolver(properties, previous, absolute)
}

/// Parses `properties` into the desired state. A relative `path` is resolved with `absolute_for`,
/// unless `previous` has already resolved the same path.
fn parse_for_call<T: FsObject>(
    ctx: &CallContext,
    properties: &Values,
    previous: Option<&T>,
) -> Result<T, Failure> {
    parse_with_resolver(properties, previous, |path| absolute_for(ctx, path))
}

/// Like [`parse_for_call`], for a call that writes the object. A secret that an object already has
/// keeps its mode, because its readers may depend on that.
fn parse_for_write<T: FsObject>(
    ctx: &CallContext,
    properties: &Values,
    previous: Option<&T>,
) -> Result<T, Failure> {
    let mut wanted = parse_for_call(ctx, properties, previous)?;
    if wanted.has_new_secret(ctx, previous) {
        wanted.placement_mut().limit_default_mode(OWNER);
    }
    Ok(wanted)
}

/// Returns the declared mode, or else as much of the default as `previous` has granted.
fn wanted_mode<T: FsObject>(properties: &Values, previous: Option<&T>) -> Result<u32, Failure> {
    let limit = previous.map_or(u32::MAX, |previous| previous.placement().mode | OWNER);
    mode(properties, "mode", T::DEFAULT_MODE & limit)
}

/// Keeps a default mode from opening up the object that is at the path now.
fn keep_private<T: FsObject>(wanted: &mut T) {
    // A link or a pipe in the object's place says nothing about the object.
    if let Ok(existing) = symlink_metadata(&wanted.placement().path)
        && (existing.is_file() || existing.is_dir())
    {
        wanted.placement_mut().limit_default_mode(existing.mode());
    }
}

fn parse_with_resolver<T: FsObject>(
    properties: &Values,
    previous: Option<&T>,
    absolute: impl FnOnce(&str) -> Result<PathBuf, Failure>,
) -> Result<T, Failure> {
    let path_as_given = text(properties, "path")?;
    let same = previous
        .map(FsObject::placement)
        .filter(|previous| previous.path_as_given == path_as_given);
    let place = Placement {
        path: match same {
            Some(previous) => previous.path.clone(),
            None => absolute(&path_as_given)?,
        },
        path_as_given,
        mode: wanted_mode(properties, previous)?,
        is_mode_default: given(properties, "mode").is_none(),
        accounts: Accounts::parse(properties)?,
        object: previous.and_then(|previous| previous.placement().object),
    };
    T::parse(properties, place)
}

fn plan_change<T: FsObject>(request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
    let Some(prior) = request.prior else {
        return Ok(PlanResponse::create());
    };
    let mut comparison = Comparison::new(&request);
    if let Some(previous) = from_private::<T>(prior.private) {
        let (properties, place) = (request.properties, previous.placement());
        comparison.property("path", OnChange::Replace, || {
            Ok(!is_at(
                place,
                &parse_for_plan::<T>(properties, Some(&previous))?
                    .placement()
                    .path,
            ))
        })?;
        previous.compare(properties, &mut comparison)?;
        comparison.property("mode", OnChange::InPlace, || {
            Ok(wanted_mode(properties, Some(&previous))? != place.mode)
        })?;
        place.accounts.compare(properties, &mut comparison)?;
    }
    Ok(comparison.into_plan())
}

pub(super) fn to_object_state<T: FsObject>(wanted: &T) -> ObjectState {
    let path = as_id(&wanted.placement().path);
    let mut attributes = wanted.attributes();
    attributes.insert("path".to_owned(), path.clone().into());
    ObjectState {
        physical_id: path,
        attributes,
        private: to_private(wanted),
        ..ObjectState::default()
    }
}

#[async_trait]
impl<T: FsObject> Provider for NamedProvider<T> {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    async fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        // Paths mean what they will mean to the action. The comparison reads no file's content.
        (Sandbox::current().for_applies()).sync_scope(|| plan_change::<T>(request))
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let call = ctx.clone();
        match request {
            ApplyRequest::Create { properties, .. } => {
                let wanted = parse_for_write::<T>(ctx, properties, None)?;
                run_blocking(move || create(&call, wanted)).await
            }
            ApplyRequest::Update {
                prior, properties, ..
            } => {
                let previous = from_private::<T>(prior.private);
                let wanted = parse_for_write::<T>(ctx, properties, previous.as_ref())?;
                if path_changed(prior, previous.as_ref(), &wanted) {
                    return Ok(Applied::NeedsReplace {
                        because: vec![PropertyPath::property("path")],
                    });
                }
                run_blocking(move || update(&call, wanted)).await
            }
            ApplyRequest::Delete { prior, .. } => {
                let known = from_private::<T>(prior.private);
                let path = path_of(ctx, prior.physical_id, known.as_ref())?;
                run_blocking(move || delete(&call, &path, known.as_ref())).await
            }
        }
    }

    async fn read(&self, ctx: &CallContext, request: ReadRequest<'_>) -> Result<Observed, Failure> {
        let prior = request.prior;
        let intended = request.aim.and_then(|aim| aim.properties);
        let applied = from_private::<T>(prior.private);
        let expected = match (intended, prior.properties) {
            (Some(intended), _) => Some(parse_for_call(ctx, intended, applied.as_ref())?),
            // The stored state (`applied`) lacks the file's content, so parse the last applied
            // properties to get the content. Fall back to the stored state if the two disagree on
            // any other field.
            (None, Some(properties)) => {
                let parsed = parse_for_call::<T>(ctx, properties, applied.as_ref()).ok();
                let parsed = parsed.filter(|parsed| to_private(parsed) == prior.private);
                parsed.or_else(|| applied.clone())
            }
            (None, None) => applied.clone(),
        };
        let path = path_of(ctx, prior.physical_id, applied.as_ref())?;
        let call = ctx.clone();
        run_blocking(move || read::owned(&call, &path, expected)).await
    }

    async fn accept_changes(
        &self,
        ctx: &CallContext,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        let (type_name, prior, aim) = (request.type_name, request.prior, None);
        let read = self.read(
            ctx,
            ReadRequest {
                type_name,
                prior,
                aim,
            },
        );
        let Observed::Present(found) = read.await? else {
            return Ok(None);
        };
        let stored = from_private::<T>(prior.private);
        let path = path_of(ctx, prior.physical_id, stored.as_ref())?;
        let (applied, ignored) = (request.applied().clone(), request.paths.clone());
        let current = move || current_properties(&path, applied, found.differences, &ignored);
        let properties = run_blocking(current).await?;
        let private = to_private(&parse_for_call(ctx, &properties, stored.as_ref())?);
        Ok(Some(Accepted {
            properties,
            private,
        }))
    }

    async fn read_external(
        &self,
        ctx: &CallContext,
        request: ReadRequest<'_>,
    ) -> Result<Observed, Failure> {
        let prior = request.prior;
        let declared = request.aim.map_or(prior.properties, |aim| aim.properties);
        let mut properties = declared.cloned().unwrap_or_default();
        properties.insert("path".to_owned(), prior.physical_id.into());
        let wanted = parse_for_call(ctx, &properties, from_private::<T>(prior.private).as_ref())?;
        run_blocking(move || read::external(wanted)).await
    }

    async fn look_up(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let path = match request.properties {
            Some(properties) => Some(absolute_for(ctx, &text(properties, "path")?)?),
            None => None,
        };
        let call = ctx.clone();
        run_blocking(move || {
            // If the properties are unknown, use the path that the create recorded on this host.
            // Without such a record, the create never started, so no object exists.
            let path = match path {
                None => recorded_path(&call)?,
                path => path,
            };
            let Some(path) = path else {
                return Ok(None);
            };
            Ok((owner_at(&call, &path)? == Some(TagOwner::Ours)).then(|| as_id(&path)))
        })
        .await
    }

    async fn left_by_another_cluster(
        &self,
        ctx: &CallContext,
        request: LookUpRequest<'_>,
    ) -> Result<Option<String>, Failure> {
        let Some(properties) = request.properties else {
            return Ok(None);
        };
        let path = absolute_for(ctx, &text(properties, "path")?)?;
        let call = ctx.clone();
        run_blocking(move || {
            let is_orphan = match owner_at(&call, &path)? {
                Some(TagOwner::Other(instance_id)) => call.is_of_another_cluster(&instance_id),
                _ => false,
            };
            Ok(is_orphan.then(|| as_id(&path)))
        })
        .await
    }

    fn duplicate_risk(&self, _type_name: &str, _properties: &Values) -> Option<String> {
        None
    }

    async fn occupant(
        &self,
        ctx: &CallContext,
        request: OccupantRequest<'_>,
    ) -> Result<Option<Occupant>, Failure> {
        let wanted = parse_for_call::<T>(ctx, request.properties, None)?;
        if !request.importing && !wanted.adopts_existing() {
            return Ok(None);
        }
        let call = ctx.clone();
        run_blocking(move || Ok(occupant_at(&call, wanted.placement()))).await
    }

    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let wanted = parse_for_call::<T>(ctx, request.properties, None)?;
        if absolute_for(ctx, request.physical_id)? != wanted.placement().path {
            return Err(Failure::refused(format!(
                "property `path` does not match the path of the {} to import",
                T::NOUN
            )));
        }
        let call = ctx.clone();
        run_blocking(move || import(&call, wanted)).await
    }
}

fn path_changed<T: FsObject>(prior: Prior<'_>, previous: Option<&T>, wanted: &T) -> bool {
    let path = &wanted.placement().path;
    match previous {
        Some(previous) => !is_at(previous.placement(), path),
        None => prior.physical_id.is_some_and(|id| id != as_id(path)),
    }
}

/// Returns `true` if `path` and `place.path` name the same file, after resolving symbolic links in
/// their parent directories.
///
/// A changed path causes a replacement, which ends by deleting the old path. If both paths named
/// the same file, that would delete the only copy.
pub(super) fn is_at(place: &Placement, path: &Path) -> bool {
    let canonical = |path: &Path| {
        Some((
            fs::canonicalize(parent(path)).ok()?,
            path.file_name()?.to_owned(),
        ))
    };
    let is_alias = || canonical(path).is_some_and(|found| canonical(&place.path) == Some(found));
    place.path == path || Sandbox::current().as_user(is_alias) == Ok(true)
}

fn path_of<T: FsObject>(
    ctx: &CallContext,
    physical_id: Option<&str>,
    known: Option<&T>,
) -> Result<PathBuf, Failure> {
    if let Some(id) = physical_id {
        return absolute(id);
    }
    let path = match known {
        Some(known) => Some(known.placement().path.clone()),
        None => recorded_path(ctx)?,
    };
    path.ok_or_else(|| Failure::refused(format!("the path of the {} is not known", T::NOUN)))
}

/// Returns the owner of the object at `path`, or `None` if the object does not exist.
pub(super) fn owner_at(ctx: &CallContext, path: &Path) -> Result<Option<TagOwner>, Failure> {
    match OwnershipTags::new(ctx).owner(path, &ctx.instance_id) {
        Ok(owner) => Ok(Some(owner)),
        Err(error) if is_not_found(&error) => Ok(None),
        Err(error) => Err(error_before_effect("cannot inspect", path, &error)),
    }
}

fn create<T: FsObject>(ctx: &CallContext, mut wanted: T) -> Result<Applied, Failure> {
    let path = &wanted.placement().path.clone();
    keep_private(&mut wanted);
    match owner_at(ctx, path)? {
        // The path already has this instance's ownership tag, so an earlier attempt created the
        // object. Update that object instead.
        Some(TagOwner::Ours) => return update(ctx, wanted),
        Some(existing) if !wanted.adopts_existing() => {
            return Ok(conflict(path, &existing, T::CONFLICT_HINT));
        }
        Some(existing) if !T::RECREATE_ON_CHANGE => return adopt(ctx, &wanted, &existing),
        _ => {}
    }
    let exclusive = !(wanted.adopts_existing() && T::RECREATE_ON_CHANGE);
    match install_object(ctx, &mut wanted, exclusive) {
        Ok(true) => return Ok(Applied::Done(to_object_state(&wanted))),
        Err(failure) if failure.verdict != FailureEffect::NothingDone => return Err(failure),
        placed => {
            clear_record(ctx);
            placed?;
        }
    }
    let existing = owner_at(ctx, path)?.unwrap_or(TagOwner::Untagged);
    Ok(conflict(path, &existing, T::CONFLICT_HINT))
}

/// Adopts an existing object in place, keeping its contents.
fn adopt<T: FsObject>(
    ctx: &CallContext,
    wanted: &T,
    existing: &TagOwner,
) -> Result<Applied, Failure> {
    match open_if_content_matches(&wanted.placement().path, wanted)? {
        Some(opened) => {
            apply_metadata(ctx, wanted, existing, &opened)?;
            Ok(Applied::Done(to_object_state(wanted)))
        }
        None => Ok(conflict(&wanted.placement().path, existing, "")),
    }
}

fn update<T: FsObject>(ctx: &CallContext, mut wanted: T) -> Result<Applied, Failure> {
    let path = &wanted.placement().path.clone();
    let owner = match owner_at(ctx, path)? {
        Some(TagOwner::Untagged) if is_hidden_by_mount::<T>(path) => {
            return Ok(Applied::Done(to_object_state(&wanted)));
        }
        // A directory without an ownership tag is not the directory that this instance created, so
        // return `Gone`. A file without a tag is repaired instead, because editors can drop the tag
        // when they save a file.
        Some(TagOwner::Untagged) if !T::RECREATE_ON_CHANGE => return Ok(Applied::Gone),
        None | Some(TagOwner::Other(_)) => return Ok(Applied::Gone),
        Some(owner) => owner,
    };
    keep_private(&mut wanted);
    match open_if_content_matches(path, &wanted)?.filter(|_| owner == TagOwner::Ours) {
        Some(existing) => {
            apply_metadata(ctx, &wanted, &owner, &existing)?;
            record_identity(&mut wanted, &existing);
        }
        None if T::RECREATE_ON_CHANGE => {
            install_object(ctx, &mut wanted, false)?;
        }
        None => {
            let message = format!(
                "cannot update {}: the path is no longer a {}",
                path.display(),
                T::NOUN
            );
            return Err(Failure::refused(message));
        }
    }
    Ok(Applied::Done(to_object_state(&wanted)))
}

/// Stores the inode identity of `existing` in `wanted`, so that the object can be recognized later.
/// Does nothing unless the engine's Unix user owns the object.
///
/// That condition guards against forgery, even after an interrupted call. Another user could copy
/// the ownership tag to a new file, but could not make the engine's user its owner.
pub(super) fn record_identity<T: FsObject>(wanted: &mut T, existing: &OpenedObject) {
    if existing.owner_ids.0 == geteuid().as_raw() {
        wanted.placement_mut().object = Some(existing.identity);
    }
}

/// Returns `true` if `T` is the directory type and a file system is mounted at `path`. The managed
/// directory then still exists, but is hidden by the mount.
fn is_hidden_by_mount<T: FsObject>(path: &Path) -> bool {
    !T::RECREATE_ON_CHANGE && is_mount_point(path)
}

/// Opens the object at `path` if its kind and content match the desired state. Ignores the mode,
/// owner and ownership tag.
fn open_if_content_matches<T: FsObject>(
    path: &Path,
    wanted: &T,
) -> Result<Option<OpenedObject>, Failure> {
    let entry = match inspect_path(path) {
        // Treat an unreadable file as having different content. The caller then replaces the file,
        // which needs no read permission.
        Err(error) if T::RECREATE_ON_CHANGE && error.kind() == io::ErrorKind::PermissionDenied => {
            return Ok(None);
        }
        entry => entry.map_err(|error| error_before_effect("cannot read", path, &error))?,
    };
    let PathEntry::Open(mut existing) = entry else {
        return Ok(None);
    };
    if !T::is_kind(&existing) {
        return Ok(None);
    }
    let differs = wanted
        .diff_content(&mut existing, &mut to_object_state(wanted))
        .map_err(|error| error_before_effect("cannot read", path, &error))?;
    Ok(differs.is_none().then_some(existing))
}

/// Sets the ownership tag, owner, group and mode of an existing object.
fn apply_metadata<T: FsObject>(
    ctx: &CallContext,
    wanted: &T,
    owner: &TagOwner,
    existing: &OpenedObject,
) -> Result<(), Failure> {
    let Placement {
        path,
        mode,
        accounts,
        ..
    } = wanted.placement();
    let accounts_match = accounts.differences(existing.owner_ids).is_empty();
    if (owner, existing.mode, accounts_match) == (&TagOwner::Ours, *mode, true) {
        return Ok(());
    }
    if !ctx.may_act() {
        return Err(expired_error());
    }
    if *owner != TagOwner::Ours {
        OwnershipTags::new(ctx)
            .set(&existing.handle, path, &ctx.instance_id)
            .map_err(|error| {
                error_before_effect("cannot set the ownership tag on", path, &error)
            })?;
    }
    accounts
        .chown(&existing.handle)
        .map_err(|error| error_before_effect("cannot change the owner of", path, &error))?;
    // Set the mode last, because `chown` clears the setuid and setgid bits.
    existing
        .set_mode(*mode)
        .map_err(|error| error_before_effect("cannot change the mode of", path, &error))
}

fn delete<T: FsObject>(
    ctx: &CallContext,
    path: &Path,
    known: Option<&T>,
) -> Result<Applied, Failure> {
    if !ctx.may_act() {
        return Err(expired_error());
    }
    let owner = owner_at(ctx, path)?;
    if owner == Some(TagOwner::Untagged) && is_hidden_by_mount::<T>(path) {
        return Err(mount_point_error(path));
    }
    if owner != Some(TagOwner::Ours) {
        clear_record(ctx);
        return Ok(Applied::Gone);
    }
    let existed = T::remove(ctx, path, known)?;
    OwnershipTags::new(ctx).remove(path);
    clear_record(ctx);
    sync_parent(path).map_err(|error| {
        error_with_unknown_outcome(
            "cannot fsync the parent directory after deleting",
            path,
            &error,
        )
    })?;
    Ok(if existed {
        Applied::Deleted
    } else {
        Applied::Gone
    })
}

fn import<T: FsObject>(ctx: &CallContext, mut wanted: T) -> Result<ObjectState, Failure> {
    let path = &wanted.placement().path.clone();
    let entry =
        inspect_path(path).map_err(|error| error_before_effect("cannot open", path, &error))?;
    let mut existing = match entry {
        PathEntry::Open(existing) if T::is_kind(&existing) => existing,
        PathEntry::Open(_) | PathEntry::Other(_) => {
            let message = format!("{} is not a {}", path.display(), T::NOUN);
            return Err(Failure::refused(message));
        }
    };
    OwnershipTags::new(ctx)
        .set(&existing.handle, path, &ctx.instance_id)
        .map_err(|error| error_before_effect("cannot set the ownership tag on", path, &error))?;
    wanted.placement_mut().object = Some(existing.identity);
    wanted.placement_mut().limit_default_mode(existing.mode);
    let mut object = to_object_state(&wanted);
    wanted
        .diff_content(&mut existing, &mut object)
        .map_err(|error| error_before_effect("cannot read", path, &error))?;
    Ok(object)
}
